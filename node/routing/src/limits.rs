//! Size and count limits of the routing table. All are checked before the table is modified.

/// Maximum length of an exchange name in bytes, including its virtual host prefix.
pub const NAME_BYTES_MAX: usize = 1_024;

/// Maximum length of a routing key or pattern, in bytes (an AMQP 0-9-1 short string).
pub const KEY_BYTES_MAX: usize = 255;

/// Maximum number of words in a pattern. Routing keys are limited only by their length.
pub const PATTERN_WORDS_MAX: usize = 128;

/// Maximum number of arguments of one binding.
pub const ARGUMENTS_MAX: usize = 64;

/// Maximum length of an argument name, in bytes (an AMQP 0-9-1 short string).
pub const ARGUMENT_NAME_BYTES_MAX: usize = 255;

/// Maximum length of an argument value, in bytes.
pub const ARGUMENT_VALUE_BYTES_MAX: usize = 4096;

/// Maximum weight of a binding of a consistent-hash exchange. The minimum is 1.
pub const WEIGHT_MAX: u16 = 1000;

/// Maximum number of exchanges in one routing table.
pub const EXCHANGES_MAX: usize = 1 << 20;

/// Maximum number of bindings in one routing table. Together with [`PATTERN_WORDS_MAX`] and
/// [`ARGUMENTS_MAX`], it keeps all internal IDs within 32 bits.
pub const BINDINGS_MAX: usize = 1 << 24;
