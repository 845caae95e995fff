//! Job: sort and deduplicate any number of object names in a temporary file.
//! Knows: names, and a directory.
//! Must not know: where the names come from, stores.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use crate::domain::imported::{put_bytes, take_bytes};
use crate::domain::key::{BucketName, ObjectName};
use crate::engine::decode_aside;

/// The memory for names that are sorted together.
const RUN_BYTES: usize = 16 * 1024 * 1024;
/// The memory of a name besides its bytes.
const NAME_BYTES: usize = 48;

/// The most listings that a spool tells apart.
pub(crate) const LISTINGS_MAX: u8 = 32;

/// A name, and a bit for each listing that has it.
type Record = (Vec<u8>, u32);

/// Names in any order.
pub(crate) struct Spool {
    file: File,
    /// The sorted parts of the file.
    runs: Vec<Range<u64>>,
    waiting: Vec<Record>,
    waiting_bytes: usize,
    run_bytes: usize,
}

/// Names without repetitions. Those of a bucket are neighbours.
pub(crate) struct Sorted {
    file: Arc<File>,
    runs: Vec<Range<u64>>,
}

impl Spool {
    /// The file has no name, so it is gone when the process is.
    pub(crate) fn new(dir: &Path) -> io::Result<Self> {
        let file = tempfile::tempfile_in(dir)?;
        Ok(Self { file, runs: Vec::new(), waiting: Vec::new(), waiting_bytes: 0, run_bytes: RUN_BYTES })
    }

    pub(crate) fn push(&mut self, bucket: &BucketName, key: &[u8]) -> io::Result<()> {
        self.push_listed(bucket, key, None)
    }

    /// Adds a name, which may come from the listing of this number.
    pub(crate) fn push_listed(&mut self, bucket: &BucketName, key: &[u8], listing: Option<u8>) -> io::Result<()> {
        let mut record = Vec::with_capacity(8 + bucket.bucket_type.len() + bucket.bucket.len() + key.len());
        put_bytes(&bucket.bucket_type, &mut record);
        put_bytes(&bucket.bucket, &mut record);
        record.extend_from_slice(key);
        self.waiting_bytes += NAME_BYTES + record.len();
        self.waiting.push((record, listing.map_or(0, |number| 1 << number)));
        if self.waiting_bytes >= self.run_bytes { self.write_run() } else { Ok(()) }
    }

    fn write_run(&mut self) -> io::Result<()> {
        decode_aside(std::mem::take(&mut self.waiting_bytes), || {
            self.waiting.sort_unstable();
            let (start, mut out) = (self.runs.last().map_or(0, |run| run.end), BufWriter::new(&self.file));
            for same in std::mem::take(&mut self.waiting).chunk_by(|a, b| a.0 == b.0) {
                let (record, listings) = (&same[0].0, same.iter().fold(0, |all, (_, listings)| all | listings));
                out.write_all(&listings.to_be_bytes())?;
                out.write_all(&(record.len() as u64).to_be_bytes())?;
                out.write_all(record)?;
            }
            self.runs.push(start..out.stream_position()?);
            Ok(())
        })
    }

    pub(crate) fn sorted(mut self) -> io::Result<Sorted> {
        self.write_run()?;
        Ok(Sorted { file: Arc::new(self.file), runs: self.runs })
    }
}

impl Sorted {
    /// Reads the names, from the first one on.
    pub(crate) fn names(&self) -> io::Result<Names> {
        let run = |left: &Range<u64>| BufReader::new(Run { file: self.file.clone(), left: left.clone() });
        let mut names = Names { runs: self.runs.iter().map(run).collect(), firsts: BinaryHeap::new() };
        (0..names.runs.len()).try_for_each(|run| names.read_first(run))?;
        Ok(names)
    }
}

struct Run {
    file: Arc<File>,
    left: Range<u64>,
}

impl Read for Run {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = (self.left.end - self.left.start).min(buffer.len() as u64) as usize;
        let read = self.file.read_at(&mut buffer[..wanted], self.left.start)?;
        self.left.start += read as u64;
        Ok(read)
    }
}

/// Merges the runs.
pub(crate) struct Names {
    runs: Vec<BufReader<Run>>,
    /// The next record of each run that has one.
    firsts: BinaryHeap<Reverse<(Record, usize)>>,
}

impl Names {
    fn read_first(&mut self, run: usize) -> io::Result<()> {
        let (reader, mut listings, mut length) = (&mut self.runs[run], [0; 4], [0; 8]);
        if !reader.fill_buf()?.is_empty() {
            reader.read_exact(&mut listings)?;
            reader.read_exact(&mut length)?;
            let mut record = vec![0; u64::from_be_bytes(length) as usize];
            reader.read_exact(&mut record)?;
            self.firsts.push(Reverse(((record, u32::from_be_bytes(listings)), run)));
        }
        Ok(())
    }

    /// The next name. Other tasks get their turn in between.
    pub(crate) async fn next(&mut self) -> io::Result<Option<ObjectName>> {
        Ok(self.next_listed().await?.map(|(name, _)| name))
    }

    /// The same, with the number of listings that have it.
    pub(crate) async fn next_listed(&mut self) -> io::Result<Option<(ObjectName, u32)>> {
        tokio::task::coop::consume_budget().await;
        let mut all = 0_u32;
        while let Some(Reverse(((record, listings), run))) = self.firsts.pop() {
            self.read_first(run)?;
            all |= listings;
            if self.firsts.peek().is_none_or(|Reverse(((next, _), _))| *next != record) {
                let mut key = Bytes::from(record);
                let (bucket_type, bucket) =
                    take_bytes(&mut key).zip(take_bytes(&mut key)).ok_or(io::ErrorKind::InvalidData)?;
                return Ok(Some((ObjectName { bucket: BucketName { bucket_type, bucket }, key }, all.count_ones())));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[tokio::test]
    async fn each_name_comes_once_whatever_the_number_of_runs() {
        for (run_bytes, count) in [(RUN_BYTES, 0), (RUN_BYTES, 3000), (1, 50), (1000, 3000)] {
            let mut spool = Spool { run_bytes, ..Spool::new(&std::env::temp_dir()).unwrap() };
            let (mut pushed, mut random) = (BTreeSet::new(), fastrand::Rng::with_seed(1));
            for _ in 0..count {
                let [bucket_type, bucket, key] = [2, 3, 99].map(|end| Bytes::from(random.u8(..end).to_string()));
                let name = ObjectName { bucket: BucketName { bucket_type, bucket }, key };
                spool.push(&name.bucket, &name.key).unwrap();
                pushed.insert(name);
            }
            let (mut names, mut read) = (spool.sorted().unwrap().names().unwrap(), Vec::new());
            while let Some(name) = names.next().await.unwrap() {
                read.push(name);
            }
            assert_eq!(read, Vec::from_iter(pushed));
        }
    }
}
