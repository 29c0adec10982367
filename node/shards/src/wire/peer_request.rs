//! Pairs a request to a shard's leader with its response type.

use kontiki_base::Error;

use super::{Request, Response};

/// A request that names its response type. See [`peer_requests!`](crate::peer_requests).
pub trait PeerRequest<Message = Request> {
    /// The content of a successful response.
    type Response;

    /// Returns the message to send.
    fn into_message(self) -> Message;

    /// Extracts the content of a response.
    ///
    /// # Errors
    /// The response belongs to another kind of request, or cannot be decoded.
    fn parse(response: Response) -> Result<Self::Response, Error>;
}

/// Declares tuple structs that implement [`PeerRequest`].
///
/// The header names the type of the messages, and unpacks a [`Response`]. Each row has the form
/// `Name(fields) -> Content = message, pattern => content;`, whose pattern matches the unpacked
/// response.
#[macro_export]
macro_rules! peer_requests {
    (
        into $message:ty, from $outer:pat => $unpacked:expr;
        $($vis:vis $name:ident($($field:ident: $kind:ty),*) -> $response:ty =
            $request:expr, $inner:pat => $content:expr;)+
    ) => {$(
        $vis struct $name($(pub $kind),*);

        impl $crate::wire::PeerRequest<$message> for $name {
            type Response = $response;

            fn into_message(self) -> $message {
                let Self($($field),*) = self;
                $request
            }

            #[allow(irrefutable_let_patterns)]
            fn parse(
                response: $crate::wire::Response,
            ) -> Result<Self::Response, kontiki_base::Error> {
                let detail = concat!("unexpected response to the request ", stringify!($name));
                let $outer = response else { return Err(kontiki_base::Error::internal(detail)) };
                let $inner = $unpacked else { return Err(kontiki_base::Error::internal(detail)) };
                Ok($content)
            }
        }
    )+};
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{decode, encode};

    peer_requests! {
        into Request, from Response::Lookup(bytes) => decode::<Option<u8>>(&bytes)?;

        Embedded(key: u8) -> u8 = Request::Lookup(encode(&key)), Some(value) => value;
    }

    #[test]
    fn a_request_accepts_only_its_own_response() {
        assert_eq!(Embedded(7).into_message(), Request::Lookup(vec![1, 7]));
        assert_eq!(Embedded::parse(Response::Lookup(vec![1, 8])), Ok(8));
        let unexpected = Err(Error::internal("unexpected response to the request Embedded"));
        assert_eq!(Embedded::parse(Response::Tracking(vec![1, 8])), unexpected);
        assert_eq!(Embedded::parse(Response::Lookup(encode(&None::<u8>))), unexpected);
        assert!(Embedded::parse(Response::Lookup(vec![2, 8])).is_err(), "unknown version");
    }
}
