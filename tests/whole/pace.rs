//! Readers that are slow, or stop for a while.

use std::io::{self, Read};
use std::thread;
use std::time::{Duration, Instant};

use fastrand::Rng;

use crate::jobs::health;
use crate::round::{Round, Spell, TICK};
use crate::settings::scaled;

pub struct Paced<'a, R> {
    round: &'a Round,
    source: R,
    /// For so long it reads a little at a time, or nothing.
    time: Duration,
    trickles: bool,
    /// It reads this much freely.
    bytes_before: usize,
    holding: Option<(Instant, Spell<'a>)>,
}

impl<'a, R> Paced<'a, R> {
    pub fn new(round: &'a Round, source: R, random: &mut Rng) -> Self {
        let time = Duration::from_millis(random.u64(1000..scaled(6000, 15_000)));
        let bytes_before = 1 << random.u32(..20);
        Self { round, source, time, trickles: random.u8(..4) == 0, bytes_before, holding: None }
    }

    fn hold(&mut self) {
        let began = self.holding.get_or_insert_with(|| (Instant::now(), self.round.slow_readers.begin())).0;
        // Without a server, the command may have the directory open, and keep the next one from starting.
        while began.elapsed() < self.time && !self.round.is_over() && self.round.place().is_some() {
            thread::sleep(TICK);
            if self.trickles {
                return;
            }
        }
        // If writes wait for this reader, then this one waits for ever.
        self.round
            .attempt(|place| health::probe(place).map_err(|failure| failure.within("a put beside a paused reader")));
        (self.holding, self.bytes_before) = (None, usize::MAX);
    }
}

impl<R: Read> Read for Paced<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.bytes_before == 0 {
            self.hold();
        }
        let most = if self.bytes_before == 0 { 1024 } else { self.bytes_before }.min(buffer.len());
        let count = self.source.read(&mut buffer[..most])?;
        self.bytes_before = self.bytes_before.saturating_sub(count);
        Ok(count)
    }
}
