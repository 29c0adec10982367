//! The macro that turns the table of topic settings into their types and rows.

/// Declares [`Settings`](super::Settings), [`Overrides`](super::Overrides) and
/// [`SettingName`](super::SettingName). Each entry becomes a field of the first two, a variant of
/// the third, and a row. The keys after `format` are fields of [`Row`](super::Row).
///
/// `schema_subject` is written out here, because its override is not an `Option` of its type.
macro_rules! declare {
    ($(
        $(#[doc = $doc:literal])+
        #[cbor(n($number:tt) $($codec:tt)*)]
        $variant:ident, $name:ident: $ty:ty = $default:expr => {
            format: $format:expr,
            $($key:ident: $value:expr,)*
        }
    )+) => {
        /// The effective settings of a topic and its partitions.
        #[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
        pub struct Settings {
            $(
                $(#[doc = $doc])+
                #[cbor(n($number) $($codec)*)]
                pub $name: $ty,
            )+
            /// The subject of the schema registry that values must match. Enforced by the node that
            /// receives a write. A queue has it in its queue settings instead.
            #[n(17)]
            pub schema_subject: Option<String>,
            /// Whether the topic is a [mirror](Overrides::mirror) that is not promoted. It then
            /// gets records only from its source, and removes them only when the source does.
            #[cbor(n(19), with = "crate::codec::unset", has_nil)]
            pub is_mirror: bool,
            /// The grace period of the last restore or promotion, which may have passed.
            #[n(20)]
            pub grace: Option<Grace>,
        }

        impl Default for Settings {
            fn default() -> Self {
                Self { $($name: $default,)+ schema_subject: None, is_mirror: false, grace: None }
            }
        }

        /// The explicitly set settings of a topic; `None` means the default.
        #[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
        pub struct Overrides {
            $(
                $(#[doc = $doc])+
                #[n($number)]
                pub $name: Option<$ty>,
            )+
            /// See [`Settings::schema_subject`]. An empty name means no subject.
            #[n(17)]
            pub schema_subject: Option<String>,
            /// The configs that the settings above cannot reproduce: those without an equivalent,
            /// and those in another spelling. They are shown to Kafka clients. The size limits
            /// among them apply to Kafka producers, and the segment limits to compaction.
            /// [`DEFAULT_RETENTION_CONFIG`](super::DEFAULT_RETENTION_CONFIG) is set only at
            /// creation, and is not shown.
            #[cbor(n(22), with = "crate::codec::unset", has_nil)]
            pub kafka_configs: KafkaConfigs,
            /// Set only at creation. It has no [`SettingName`], so no change of settings can reset
            /// it.
            #[n(23)]
            pub mirror: Option<MirrorOf>,
            /// See [`Settings::grace`]. Like `mirror`, it has no [`SettingName`].
            #[n(24)]
            pub grace: Option<Grace>,
        }

        /// The names of the settings.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
        #[cbor(index_only)]
        pub enum SettingName {
            $(
                $(#[doc = $doc])+
                #[n($number)]
                $variant = $number,
            )+
            /// See [`Settings::schema_subject`].
            #[n(17)]
            SchemaSubject = 17,
        }

        impl SettingName {
            /// All setting names, in numeric order.
            pub const ALL: [Self; [$($number,)+ 17].len()] =
                sorted([$(Self::$variant,)+ Self::SchemaSubject]);

            /// Returns the declaration of the setting.
            pub fn row(self) -> &'static Row<Settings, Overrides> {
                match self {
                    $(Self::$variant => {
                        static ROW: Row<Settings, Overrides> = Row {
                            $($key: $value,)*
                            ..Row::<Settings, Overrides>::new(
                                stringify!($name),
                                concat!($($doc, "\n"),+),
                                &Field::<Settings, Overrides, $ty, _> {
                                    format: $format,
                                    get: |settings| settings.$name,
                                    set: |overrides, value| overrides.$name = Some(value),
                                },
                            )
                        };
                        &ROW
                    })+
                    Self::SchemaSubject => &SCHEMA_SUBJECT,
                }
            }
        }

        impl Overrides {
            /// Whether the setting `name` is explicitly set.
            pub fn is_set(&self, name: SettingName) -> bool {
                match name {
                    $(SettingName::$variant => self.$name.is_some(),)+
                    SettingName::SchemaSubject => self.schema_subject.is_some(),
                }
            }

            /// Resets the setting `name` to its default.
            pub fn reset(&mut self, name: SettingName) {
                match name {
                    $(SettingName::$variant => self.$name = None,)+
                    SettingName::SchemaSubject => self.schema_subject = None,
                }
            }

            /// Writes the table's settings that are set to `settings`.
            pub(super) fn apply_to(&self, settings: &mut Settings) {
                $(settings.$name = self.$name.unwrap_or(settings.$name);)+
            }

            /// Copies the table's settings that are set in `other`.
            pub(super) fn merge(&mut self, other: &Self) {
                $(self.$name = other.$name.or(self.$name);)+
            }

            /// Sets the table's settings in which `settings` differ from `defaults`.
            pub(super) fn set_differences(&mut self, settings: &Settings, defaults: &Settings) {
                $(if settings.$name != defaults.$name {
                    self.$name = Some(settings.$name);
                })+
            }
        }
    };
}

pub(super) use declare;
