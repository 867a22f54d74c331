//! Regular expressions whose work can be counted and limited.
//!
//! A pattern is compiled to a nondeterministic automaton, and its deterministic states are created
//! when a text needs them. Reading a byte takes one step if the next state exists. Otherwise,
//! creating it takes as many steps as the automaton has states. So the counted steps always reflect
//! the actual time, and only patterns that need a new state at almost every byte need many of them.
//!
//! Source: regex-automata, `hybrid::dfa`.

use super::RegexpError;
use super::pattern::{MAX_NESTING, diagnostic, translate};
use super::work::{Halt, Work};
use regex_automata::Input;
use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{Compiler, Config, WhichCaptures};
use regex_automata::util::syntax;
use std::cell::RefCell;
use std::sync::Arc;

/// The most bytes of a compiled regular expression.
pub const MAX_PATTERN_BYTES: usize = 1 << 20;

/// The most bytes of all compiled regular expressions of a filter. It is divided equally among
/// them, so that compiling takes tens of milliseconds at most.
pub const MAX_PATTERNS_BYTES: usize = 4 << 20;

/// The most regular expressions in a filter.
pub const MAX_PATTERNS: usize = 64;

/// The approximate limit on the memory for states of all regular expressions of a search, divided
/// equally among them.
const MAX_STATES_BYTES: usize = 4 << 20;

/// The steps for creating the smallest state.
const STEPS_OF_A_STATE: u64 = 256;

/// The number of bytes that are read between two updates of the step count.
const BYTES_BETWEEN_COUNTS: usize = 4 << 10;

/// The automaton only fails if it is configured to give up when it is slow, which it is not.
const GAVE_UP: Halt = Halt::TooMuchWork;

/// A compiled regular expression.
#[derive(Debug, Clone)]
pub struct Pattern(Arc<DFA>);

/// The states that a search has created for a regular expression. Allocated with the first text.
#[derive(Debug, Default)]
pub struct States(RefCell<Option<Cache>>);

impl Pattern {
    /// Compiles a regular expression. The error text is Go's.
    pub fn compile(pattern: &str) -> Result<Pattern, RegexpError> {
        Pattern::compile_one_of(1, pattern)
    }

    /// Compiles one of `count` regular expressions. The error text is Go's.
    pub(super) fn compile_one_of(count: usize, pattern: &str) -> Result<Pattern, RegexpError> {
        let built = translate(pattern).and_then(|written| build(&written, count, pattern));
        built.map(|automaton| Pattern(Arc::new(automaton))).map_err(RegexpError)
    }

    /// Whether the text contains a match.
    pub fn is_match(&self, text: &str, states: &States, work: &Work<'_>) -> Result<bool, Halt> {
        let mut states = states.0.borrow_mut();
        let states = states.get_or_insert_with(|| self.0.create_cache());
        Reading { automaton: &self.0, states, work }.finds(text.as_bytes())
    }
}

fn build(written: &str, count: usize, pattern: &str) -> Result<DFA, String> {
    let share = |all: usize| all / count.max(1);
    let syntax = syntax::Config::new().utf8(false).nest_limit(MAX_NESTING);
    let parsed = syntax::parse_with(written, &syntax);
    let parsed = parsed.map_err(|_| diagnostic("invalid or unsupported Perl syntax", pattern))?;
    let config = Config::new()
        .utf8(false)
        .which_captures(WhichCaptures::None)
        .nfa_size_limit(Some(MAX_PATTERN_BYTES.min(share(MAX_PATTERNS_BYTES))));
    let too_large = || diagnostic("expression too large", pattern);
    let states = Compiler::new().configure(config).build_from_hir(&parsed);
    let states = states.map_err(|_| too_large())?;
    let config =
        DFA::config().cache_capacity(share(MAX_STATES_BYTES)).skip_cache_capacity_check(true);
    DFA::builder().configure(config).build_from_nfa(states).map_err(|_| too_large())
}

/// The search of one text.
struct Reading<'r, 's> {
    automaton: &'r DFA,
    states: &'r mut Cache,
    work: &'r Work<'s>,
}

impl Reading<'_, '_> {
    fn finds(&mut self, text: &[u8]) -> Result<bool, Halt> {
        let start = self.automaton.start_state_forward(self.states, &Input::new(text));
        let mut state = start.map_err(|_| GAVE_UP)?;
        for part in text.chunks(BYTES_BETWEEN_COUNTS) {
            self.work.count(part.len() as u64)?;
            for &byte in part {
                if state.is_dead() {
                    return Ok(false);
                }
                let next = self.automaton.next_state_untagged(self.states, state, byte);
                state = if next.is_unknown() { self.make(state, byte)? } else { next };
                if state.is_match() {
                    return Ok(true);
                }
            }
        }
        // The automaton reports a match one byte later, and at the end of the text with a separate
        // transition.
        let end = self.automaton.next_eoi_state(self.states, state).map_err(|_| GAVE_UP)?;
        Ok(end.is_match())
    }

    /// Creates the state that follows after this byte.
    #[cold]
    fn make(&mut self, state: LazyStateID, byte: u8) -> Result<LazyStateID, Halt> {
        self.work.count(STEPS_OF_A_STATE + self.automaton.get_nfa().states().len() as u64)?;
        self.automaton.next_state(self.states, state, byte).map_err(|_| GAVE_UP)
    }
}
