//! A regular expression matcher for look-around and large repetitions, which the `regex` crate
//! lacks. It never backtracks, and reports its work as it goes.
//!
//! It simulates a nondeterministic automaton on characters, so a repeated Unicode class takes one
//! state per copy. Before that, one pass over the text for each look-around finds the offsets at
//! which it holds: a look-behind reads forwards, and a look-ahead reads backwards.

use std::cell::RefCell;
use std::collections::HashMap;

use regex_syntax::hir::{Class, Hir, HirKind, Look, Repetition};

use super::limits::{AUTOMATON_STATES_MAX, AUTOMATON_VISITS_PER_STEP};

/// The syntax of each look-around, and the kind of the named group that stands for it, because
/// `regex_syntax` does not parse it. A group's name is its kind, `_` and a number.
pub(super) const LOOK_AROUNDS: [(&str, &str); 4] =
    [("?=", "ahead"), ("?!", "notahead"), ("?<=", "behind"), ("?<!", "notbehind")];

/// The index of [`State::Match`].
const MATCH: usize = 0;

/// The last number of each variant is the next state.
#[derive(Debug, Clone, Copy)]
enum State {
    Match,
    Character(char, usize),
    Class(usize, usize),
    Split(usize, usize),
    Look(Look, usize),
    /// The index of a look-around, and whether it must hold.
    LookAround(usize, bool, usize),
}

/// The whole pattern, or the contents of a look-around.
#[derive(Debug, Clone, Copy)]
struct Pass {
    start: usize,
    is_backward: bool,
}

#[derive(Debug)]
pub(super) struct Automaton {
    states: Vec<State>,
    /// Sorted, inclusive ranges.
    classes: Vec<Vec<(char, char)>>,
    /// Each comes after those within it.
    look_arounds: Vec<Pass>,
    start: usize,
}

/// Working memory, which is reused so that a match does not cost the size of the automaton.
#[derive(Default)]
struct Scratch {
    /// For each state, the last `round` that visited it.
    visited: Vec<u64>,
    round: u64,
    current: Vec<usize>,
    next: Vec<usize>,
}

thread_local! {
    static SCRATCH: RefCell<Scratch> = RefCell::new(Scratch::default());
}

impl Automaton {
    /// The memory of the states of the largest automaton.
    pub const STATE_BYTES_MAX: usize = AUTOMATON_STATES_MAX * size_of::<State>();

    pub fn new(hir: &Hir) -> Result<Self, String> {
        let automaton = Self {
            states: vec![State::Match],
            classes: Vec::new(),
            look_arounds: Vec::new(),
            start: MATCH,
        };
        let mut compiler = Compiler { automaton, shared: HashMap::new() };
        compiler.automaton.start = compiler.add(hir, MATCH, false)?;
        compiler.automaton.states.shrink_to_fit();
        Ok(compiler.automaton)
    }

    pub fn bytes(&self) -> usize {
        let ranges: usize = self.classes.iter().map(Vec::len).sum();
        self.states.len() * size_of::<State>() + ranges * size_of::<(char, char)>()
    }

    /// Whether a part of `text` matches. An error of `spend` ends the search.
    pub fn is_match<E>(
        &self,
        text: &str,
        spend: &mut impl FnMut(usize) -> Result<(), E>,
    ) -> Result<bool, E> {
        let mut tables = Vec::with_capacity(self.look_arounds.len());
        for pass in &self.look_arounds {
            spend(1 + text.len() / 2)?;
            let mut table = vec![false; text.len() + 1];
            self.scan(*pass, text, &tables, spend, |at| {
                table[at] = true;
                false
            })?;
            tables.push(table);
        }
        self.scan(Pass { start: self.start, is_backward: false }, text, &tables, spend, |_| true)
    }

    /// Starts `pass` at every offset. Calls `found` with each offset at which a match ends, until
    /// it returns `true`.
    fn scan<E>(
        &self,
        pass: Pass,
        text: &str,
        tables: &[Vec<bool>],
        spend: &mut impl FnMut(usize) -> Result<(), E>,
        mut found: impl FnMut(usize) -> bool,
    ) -> Result<bool, E> {
        SCRATCH.with_borrow_mut(|scratch| {
            if scratch.visited.len() < self.states.len() {
                scratch.visited.resize(self.states.len(), 0);
            }
            scratch.current.clear();
            scratch.next.clear();
            let (mut at, mut visits) = (if pass.is_backward { text.len() } else { 0 }, 0);
            loop {
                let (before, after) = text.split_at(at);
                let character = if pass.is_backward {
                    before.chars().next_back()
                } else {
                    after.chars().next()
                };
                scratch.current.push(pass.start);
                visits += self.advance(scratch, (before, after), character, tables);
                spend(visits / AUTOMATON_VISITS_PER_STEP)?;
                visits %= AUTOMATON_VISITS_PER_STEP;
                if scratch.visited[MATCH] == scratch.round && found(at) {
                    return Ok(true);
                }
                let Some(length) = character.map(char::len_utf8) else { return Ok(false) };
                at = if pass.is_backward { at - length } else { at + length };
            }
        })
    }

    /// Replaces the current states with those after `character`. Returns the number of visits.
    fn advance(
        &self,
        scratch: &mut Scratch,
        (before, after): (&str, &str),
        character: Option<char>,
        tables: &[Vec<bool>],
    ) -> usize {
        let Scratch { visited, round, current, next } = scratch;
        *round += 1;
        let mut visits = 0;
        while let Some(id) = current.pop() {
            visits += 1;
            if std::mem::replace(&mut visited[id], *round) == *round {
                continue;
            }
            match self.states[id] {
                State::Match => {}
                State::Character(wanted, to) => {
                    next.extend((character == Some(wanted)).then_some(to));
                }
                State::Class(class, to) => {
                    let is_member = character.is_some_and(|it| contains(&self.classes[class], it));
                    next.extend(is_member.then_some(to));
                }
                State::Split(one, other) => current.extend([one, other]),
                State::Look(look, to) => current.extend(holds(look, before, after).then_some(to)),
                State::LookAround(index, wanted, to) => {
                    current.extend((tables[index][before.len()] == wanted).then_some(to));
                }
            }
        }
        std::mem::swap(current, next);
        visits
    }
}

fn contains(ranges: &[(char, char)], character: char) -> bool {
    let index = ranges.partition_point(|(_, end)| *end < character);
    ranges.get(index).is_some_and(|(start, _)| *start <= character)
}

const LOOKS: [Look; 6] =
    [Look::Start, Look::End, Look::StartLF, Look::EndLF, Look::WordAscii, Look::WordUnicodeNegate];

/// `look` is one of [`LOOKS`]. In ECMA 262, `\B` is the opposite of `\b`.
fn holds(look: Look, before: &str, after: &str) -> bool {
    let is_word = |character: char| character.is_ascii_alphanumeric() || character == '_';
    if look == Look::Start || look == Look::StartLF {
        before.is_empty() || (look == Look::StartLF && before.ends_with('\n'))
    } else if look == Look::End || look == Look::EndLF {
        after.is_empty() || (look == Look::EndLF && after.starts_with('\n'))
    } else {
        let is_boundary = before.ends_with(is_word) != after.starts_with(is_word);
        is_boundary == (look == Look::WordAscii)
    }
}

struct Compiler {
    automaton: Automaton,
    /// The index of each class and look-around, which the copies of a repetition share.
    shared: HashMap<*const Hir, usize>,
}

impl Compiler {
    /// Adds the states that match `hir` and continue at `next`. Returns the first.
    fn add(&mut self, hir: &Hir, mut next: usize, is_backward: bool) -> Result<usize, String> {
        match hir.kind() {
            // It takes a state, so that the limit also ends a repetition of nothing.
            HirKind::Empty => self.push(State::Split(next, next)),
            HirKind::Literal(literal) => {
                let text = str::from_utf8(&literal.0).map_err(|error| error.to_string())?;
                for character in last_first(text.chars(), is_backward) {
                    next = self.push(State::Character(character, next))?;
                }
                Ok(next)
            }
            HirKind::Class(class) => {
                let classes = &mut self.automaton.classes;
                let index = *self.shared.entry(std::ptr::from_ref(hir)).or_insert_with(|| {
                    classes.push(ranges(class));
                    classes.len() - 1
                });
                self.push(State::Class(index, next))
            }
            HirKind::Look(look) if LOOKS.contains(look) => self.push(State::Look(*look, next)),
            HirKind::Look(_) => Err("an assertion that is not supported".into()),
            HirKind::Capture(group) => {
                match group.name.as_deref().and_then(|name| name.split_once('_')) {
                    Some((kind, _)) => self.add_look_around(hir, &group.sub, kind, next),
                    None => self.add(&group.sub, next, is_backward),
                }
            }
            HirKind::Concat(parts) => {
                for part in last_first(parts.iter(), is_backward) {
                    next = self.add(part, next, is_backward)?;
                }
                Ok(next)
            }
            HirKind::Alternation(all) => {
                let mut first = None;
                for one in all {
                    let start = self.add(one, next, is_backward)?;
                    first = Some(self.push(State::Split(start, first.unwrap_or(start)))?);
                }
                Ok(first.unwrap_or(next))
            }
            HirKind::Repetition(repeated) => self.add_repetition(repeated, next, is_backward),
        }
    }

    fn add_repetition(
        &mut self,
        repeated: &Repetition,
        next: usize,
        is_backward: bool,
    ) -> Result<usize, String> {
        let mut start = next;
        if let Some(max) = repeated.max {
            for _ in repeated.min..max {
                let copy = self.add(&repeated.sub, start, is_backward)?;
                start = self.push(State::Split(copy, next))?;
            }
        } else {
            start = self.push(State::Split(next, next))?;
            let copy = self.add(&repeated.sub, start, is_backward)?;
            self.automaton.states[start] = State::Split(copy, next);
        }
        for _ in 0..repeated.min {
            start = self.add(&repeated.sub, start, is_backward)?;
        }
        Ok(start)
    }

    fn add_look_around(
        &mut self,
        group: &Hir,
        contents: &Hir,
        kind: &str,
        next: usize,
    ) -> Result<usize, String> {
        let key = std::ptr::from_ref(group);
        let index = match self.shared.get(&key).copied() {
            Some(index) => index,
            None => {
                let is_backward = kind.ends_with("ahead");
                let start = self.add(contents, MATCH, is_backward)?;
                let index = self.automaton.look_arounds.len();
                self.automaton.look_arounds.push(Pass { start, is_backward });
                self.shared.insert(key, index);
                index
            }
        };
        self.push(State::LookAround(index, !kind.starts_with("not"), next))
    }

    fn push(&mut self, state: State) -> Result<usize, String> {
        let states = &mut self.automaton.states;
        if states.len() == AUTOMATON_STATES_MAX {
            return Err(format!("more than the limit of {AUTOMATON_STATES_MAX} states"));
        }
        states.push(state);
        Ok(states.len() - 1)
    }
}

/// Orders the parts of a sequence so that the one that is read last comes first.
fn last_first<T>(parts: impl DoubleEndedIterator<Item = T>, is_backward: bool) -> Vec<T> {
    if is_backward { parts.collect() } else { parts.rev().collect() }
}

fn ranges(class: &Class) -> Vec<(char, char)> {
    match class {
        Class::Unicode(class) => class.iter().map(|it| (it.start(), it.end())).collect(),
        // The parser allows only ASCII in these.
        Class::Bytes(class) => {
            class.iter().map(|it| (char::from(it.start()), char::from(it.end()))).collect()
        }
    }
}
