//! Reads RocksDB's numeric properties. The `rocksdb` crate has them formatted as text and parses
//! that, which is too slow for the three that every sync reads.

use librocksdb_sys::rocksdb_property_int_cf;
use rocksdb::properties::PropName;
use rocksdb::{AsColumnFamilyRef as _, AsRawPtr as _, DB};

/// Returns the sum of a numeric property over the column families with these names. Returns `None`
/// if a family or the property is unknown.
#[expect(unsafe_code, reason = "the `rocksdb` crate does not wrap this function")]
pub fn sum(db: &DB, families: &[&str], name: &PropName) -> Option<u64> {
    let mut total = 0;
    for family in families {
        let (handle, name) = (db.cf_handle(family)?.inner(), name.as_c_str().as_ptr());
        let mut value = 0_u64;
        // SAFETY: `db` is open and owns the handle. `name` is a C string that outlives the call.
        if unsafe { rocksdb_property_int_cf(db.as_raw_ptr(), handle, name, &raw mut value) } != 0 {
            return None;
        }
        total += value;
    }
    Some(total)
}
