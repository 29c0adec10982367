//! The routing keys of a message: its primary key, and AMQP's CC and BCC keys.
//!
//! Each CC key is stored in a header of the message. BCC keys are stored only on request, in a
//! header that is hidden from consumers.

use kontiki_base::Error;
use kontiki_base::options::bounds::EXTRA_KEYS_MAX;
use kontiki_routing::limits::KEY_BYTES_MAX;

use crate::exchanges::publish::Publication;
pub(crate) use crate::messages::keys::{CC, EXCHANGE, ROUTING_KEY, cc_keys, store_bcc, take_bcc};

impl Publication {
    /// Returns the routing key, followed by the CC and BCC keys.
    pub(super) fn keys(&self) -> Vec<&str> {
        let extra = self.cc.iter().chain(&self.bcc);
        std::iter::once(&self.routing_key).chain(extra).map(String::as_str).collect()
    }

    /// Validates the routing keys.
    ///
    /// # Errors
    /// A key is too long, or there are too many keys.
    pub(super) fn check_keys(&self) -> Result<(), Error> {
        check_length("routing_key", &self.routing_key)?;
        let extra = self.cc.len() + self.bcc.len();
        if extra > EXTRA_KEYS_MAX {
            let expected = format!("at most {EXTRA_KEYS_MAX}");
            return Err(Error::invalid("the number of keys in cc and bcc", extra, &expected));
        }
        for (field, keys) in [("cc", &self.cc), ("bcc", &self.bcc)] {
            for (at, key) in keys.iter().enumerate() {
                check_length(&format!("{field}[{at}]"), key)?;
            }
        }
        Ok(())
    }
}

fn check_length(field: &str, key: &str) -> Result<(), Error> {
    if key.len() <= KEY_BYTES_MAX {
        return Ok(());
    }
    let (length, expected) = (format!("{} bytes", key.len()), format!("at most {KEY_BYTES_MAX}"));
    Err(Error::invalid(&format!("the length of {field}"), length, &expected))
}
