//! The macro that turns the table of queue settings into a struct, its defaults and its rows.

/// Declares `QueueSettings`, its `Default` and `ROWS` from three lists:
///
/// * `settings`: each entry becomes a field and a row;
/// * `parts`: each entry becomes a row, for a setting that is a part of another field;
/// * `other_fields`: each entry becomes a field.
///
/// The keys after `format` are fields of [`Row`](crate::settings::Row).
macro_rules! declare {
    (
        settings {$(
            $(#[doc = $doc:literal])+
            #[cbor $cbor:tt]
            $name:ident: $ty:ty = $default:expr => {
                format: $format:expr,
                $($key:ident: $value:expr,)*
            }
        )+}
        parts {$(
            $(#[doc = $part_doc:literal])+
            $part:ident: $part_ty:ty => {
                get: $get:expr,
                set: $set:expr,
                format: $part_format:expr,
                $($part_key:ident: $part_value:expr,)*
            }
        )+}
        other_fields {$(
            $(#[doc = $other_doc:literal])+
            #[cbor $other_cbor:tt]
            $other:ident: $other_ty:ty = $other_default:expr;
        )+}
    ) => {
        /// The effective settings of a queue.
        #[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
        pub struct QueueSettings {
            $(
                $(#[doc = $doc])+
                #[cbor $cbor]
                pub $name: $ty,
            )+
            $(
                $(#[doc = $other_doc])+
                #[cbor $other_cbor]
                pub $other: $other_ty,
            )+
        }

        impl Default for QueueSettings {
            fn default() -> Self {
                Self {
                    $($name: $default,)+
                    $($other: $other_default,)+
                }
            }
        }

        pub(super) static ROWS: &[Row<QueueSettings>] = &[
            $(Row {
                $($key: $value,)*
                ..Row::<QueueSettings>::new(
                    stringify!($name),
                    concat!($($doc, "\n"),+),
                    &Field::<QueueSettings, QueueSettings, $ty, _> {
                        format: $format,
                        get: |settings| Clone::clone(&settings.$name),
                        set: |settings, value| settings.$name = value,
                    },
                )
            },)+
            $(Row {
                $($part_key: $part_value,)*
                ..Row::<QueueSettings>::new(
                    stringify!($part),
                    concat!($($part_doc, "\n"),+),
                    &Field::<QueueSettings, QueueSettings, $part_ty, _> {
                        format: $part_format,
                        get: $get,
                        set: $set,
                    },
                )
            },)+
        ];
    };
}

pub(super) use declare;
