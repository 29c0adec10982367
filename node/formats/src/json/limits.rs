//! Limits that only JSON Schema has.

/// Maximum number of subschemas in use, with those of dependencies.
pub(super) const SUBSCHEMAS_MAX: usize = 100_000;

/// Maximum number of subschemas with an `$id`.
pub(super) const IDS_MAX: usize = 10_000;

/// Maximum number of subschemas that apply to one value, counting every path to each.
pub(super) const EXPANSION_MAX: usize = 4096;

/// Maximum length of a resolved `$id`.
pub(super) const ID_BYTES_MAX: usize = 2048;

/// Maximum length of a regular expression.
pub(super) const PATTERN_BYTES_MAX: usize = 4096;

/// The sizes to which an expression of the `regex` crate is rounded up. A larger one becomes an
/// `Automaton`.
pub(super) const PATTERN_SIZES: [usize; 4] = [8 << 10, 64 << 10, 512 << 10, 2 << 20];

/// Maximum sum of those sizes in a schema, and also of the sizes of its automata.
pub(super) const PATTERNS_SIZE_MAX: usize = 32 << 20;

/// Maximum number of states of an `Automaton`. A repetition such as `.{1,N}` takes 2N.
pub(super) const AUTOMATON_STATES_MAX: usize = 250_000;

/// Visiting this many states of an `Automaton` counts as a step.
pub(super) const AUTOMATON_VISITS_PER_STEP: usize = 4;

/// Steps that validation may take for each byte of a message. A step applies one subschema to one
/// value.
pub(super) const STEPS_PER_BYTE: usize = 32;

/// Further steps that one message may take, and that all messages of a batch may take together.
pub(super) const EXTRA_STEPS: usize = 50_000;
pub(super) const BATCH_EXTRA_STEPS: usize = 10_000_000;

/// The extra steps of consecutive batches after which their task should yield.
pub(super) const YIELD_STEPS: usize = 500_000;

/// Maximum steps for a message of any size.
pub(super) const STEPS_MAX: usize = 16_000_000;

/// Advancing this many states of a regular expression by one byte counts as a step.
pub(super) const PATTERN_STATES_PER_STEP: usize = 16;

/// The steps of recording a member or item for an `unevaluated` keyword, which bounds their memory.
pub(super) const MARK_STEPS: usize = 4;

/// Maximum number of nested subschemas during validation, which bounds the stack.
pub(super) const NESTING_MAX: usize = 512;

/// Maximum work of one comparison, and of the search for branching recursion.
pub(super) const ANALYSIS_STEPS_MAX: usize = 4_000_000;
