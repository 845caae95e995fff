//! Finds the terms that fit a pattern or are near a word, without reading the others.

use std::sync::OnceLock;

use levenshtein_automata::{DFA, Distance, LevenshteinAutomatonBuilder, SINK_STATE};
use regex_automata::dfa::{Automaton as _, StartKind, dense};
use regex_automata::nfa::thompson;
use regex_automata::util::primitives::StateID;
use regex_automata::util::{start, syntax};
use regex_automata::{Anchored, MatchKind};
use tantivy_fst::Automaton;

use super::error::IndexError;
use super::meter::Meter;
use crate::search::solr::QueryError;

/// For each stage of compiling a pattern.
const PATTERN_BYTES_MAX: usize = 1024 * 1024;
const PATTERN_DEPTH_MAX: u32 = 100;
/// The automaton of a fuzzy term is large, so it knows only so many characters. Its finds are checked anyway.
const FUZZY_CHARACTERS_MAX: usize = 16;
const FUZZY_STATE_BYTES: usize = 1024;

pub(super) struct Pattern {
    dfa: dense::DFA<Vec<u32>>,
    start: StateID,
}

impl Pattern {
    pub(super) fn new(pattern: &str, meter: &Meter) -> Result<Self, IndexError> {
        let limit = Some(PATTERN_BYTES_MAX);
        let config = dense::Config::new().start_kind(StartKind::Anchored).match_kind(MatchKind::All).accelerate(false);
        let refusal =
            || QueryError("a wildcard or regular expression is too complex or contains a reversed range".into());
        let dfa = dense::Builder::new()
            .configure(config.dfa_size_limit(limit).determinize_size_limit(limit))
            .syntax(syntax::Config::new().dot_matches_new_line(true).nest_limit(PATTERN_DEPTH_MAX))
            .thompson(thompson::Config::new().nfa_size_limit(limit))
            .build(pattern)
            .map_err(|_| refusal())?;
        meter.keep(dfa.memory_usage())?;
        let start = dfa.start_state(&start::Config::new().anchored(Anchored::Yes)).map_err(|_| refusal())?;
        Ok(Self { dfa, start })
    }
}

impl Automaton for Pattern {
    type State = StateID;

    fn start(&self) -> StateID {
        self.start
    }

    fn is_match(&self, state: &StateID) -> bool {
        self.dfa.is_match_state(self.dfa.next_eoi_state(*state))
    }

    fn can_match(&self, state: &StateID) -> bool {
        !self.dfa.is_dead_state(*state)
    }

    fn accept(&self, state: &StateID, byte: u8) -> StateID {
        self.dfa.next_state(*state, byte)
    }
}

pub(super) struct Fuzzy {
    dfa: DFA,
    word: String,
    pub(super) edits: usize,
}

impl Fuzzy {
    pub(super) fn new(word: &str, edits: u8, meter: &Meter) -> Result<Self, IndexError> {
        static BUILDERS: [OnceLock<LevenshteinAutomatonBuilder>; 2] = [const { OnceLock::new() }; 2];
        let builder = BUILDERS[usize::from(edits > 1)].get_or_init(|| LevenshteinAutomatonBuilder::new(edits, true));
        let dfa = match word.char_indices().nth(FUZZY_CHARACTERS_MAX) {
            Some((end, _)) => builder.build_prefix_dfa(&word[..end]),
            None => builder.build_dfa(word),
        };
        meter.keep(dfa.num_states() * FUZZY_STATE_BYTES)?;
        Ok(Self { dfa, word: word.into(), edits: edits.into() })
    }

    /// The number of edits to a term that matches. Lucene also wants fewer edits than the shorter word has characters.
    pub(super) fn distance(&self, term: &[u8], meter: &Meter) -> Option<usize> {
        let term = String::from_utf8_lossy(term);
        let (wanted, found) = (self.word.chars().count(), term.chars().count());
        (wanted.abs_diff(found) <= self.edits && meter.step(wanted * found))
            .then(|| strsim::osa_distance(&self.word, &term))
            .filter(|distance| *distance < wanted.min(found).min(self.edits + 1))
    }
}

impl Automaton for Fuzzy {
    type State = u32;

    fn start(&self) -> u32 {
        self.dfa.initial_state()
    }

    fn is_match(&self, state: &u32) -> bool {
        matches!(self.dfa.distance(*state), Distance::Exact(_))
    }

    fn can_match(&self, state: &u32) -> bool {
        *state != SINK_STATE
    }

    fn accept(&self, state: &u32, byte: u8) -> u32 {
        self.dfa.transition(*state, byte)
    }
}

/// Runs an automaton on what follows the name of the field, while there is time.
pub(super) struct AfterName<'a, A> {
    pub(super) name_bytes: usize,
    pub(super) inner: A,
    pub(super) meter: &'a Meter,
}

impl<A: Automaton<State: Clone>> Automaton for AfterName<'_, A> {
    /// With the bytes that are left of the name.
    type State = (usize, A::State);

    fn start(&self) -> Self::State {
        (self.name_bytes, self.inner.start())
    }

    fn is_match(&self, (left, state): &Self::State) -> bool {
        *left == 0 && self.inner.is_match(state)
    }

    fn can_match(&self, (_, state): &Self::State) -> bool {
        self.meter.step(1) && self.inner.can_match(state)
    }

    fn accept(&self, (left, state): &Self::State, byte: u8) -> Self::State {
        if *left > 0 { (left - 1, state.clone()) } else { (0, self.inner.accept(state, byte)) }
    }
}
