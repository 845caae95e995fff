//! A machine's unreliable connection to the archive.

use std::future::pending;
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

use super::bucket::{Bucket, top_folder};
use super::machine::{Fault, Machine};
use super::world::World;
use crate::backup::archive::backend::{Backend, Creation, Visitor};
use crate::support::telemetry::task;

/// The longest delay with which a request takes effect.
pub(super) const LATE_MS_MAX: u64 = 6000;

pub(super) struct Connection(pub(super) Arc<Machine>);

impl Connection {
    /// Returns the longest delays of a request and of its response, and whether the client gives up.
    async fn send(&self, needs_space: bool) -> io::Result<(u64, u64, bool)> {
        let world = &self.0.world;
        if self.0.crash_if_due() {
            pending::<()>().await;
        }
        Ok(match self.0.fault() {
            Some(Fault::Outage) => {
                world.pause(1000).await;
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            Some(Fault::Full) if needs_space => return Err(io::ErrorKind::StorageFull.into()),
            Some(Fault::Slow) if world.one_in(3) => world.pick(&[(LATE_MS_MAX, 0, false), (500, 3000, false)]),
            Some(Fault::Lossy) if world.one_in(if needs_space { 2 } else { 12 }) => {
                (world.pick(&[0, LATE_MS_MAX]), 500, true)
            }
            _ if needs_space => (20, 20, false),
            // Timers are slow to simulate, so most reads return immediately.
            _ if world.one_in(5) => world.pick(&[(40, 0, false), (0, 40, false)]),
            _ => (0, 0, false),
        })
    }

    async fn read<T>(&self, read: impl FnOnce(&Bucket) -> T) -> io::Result<T> {
        let (world, (request_ms, response_ms, times_out)) = (&self.0.world, self.send(false).await?);
        world.pause(request_ms).await;
        let result = read(&world.bucket.lock());
        world.pause(response_ms).await;
        if times_out { Err(io::ErrorKind::TimedOut.into()) } else { Ok(result) }
    }

    /// Content of `None` deletes the key. The request takes effect even if its sender crashes.
    async fn write(&self, key: &str, content: Option<Bytes>, is_exclusive: bool) -> io::Result<Creation> {
        let (request_ms, response_ms, times_out) = self.send(content.is_some()).await?;
        let (world, key) = (self.0.world.clone(), key.to_owned());
        let request = task::spawn("a simulated request", async move {
            world.pause(request_ms).await;
            store(&world, key, content, is_exclusive)
        });
        if self.0.crash_if_due() {
            pending::<()>().await;
        }
        let result = if times_out { Err(io::ErrorKind::TimedOut.into()) } else { Ok(request.await?) };
        self.0.world.pause(response_ms).await;
        result
    }
}

fn store(world: &World, key: String, content: Option<Bytes>, is_exclusive: bool) -> Creation {
    let mut bucket = world.bucket.lock();
    let folder = bucket.folder_of(&key);
    if is_exclusive && folder.contains_key(&key) {
        return Creation::Exists;
    }
    world.trace(format_args!("    {key} {}", String::from_utf8_lossy(content.as_deref().unwrap_or(b"is deleted"))));
    match content {
        Some(content) => folder.insert(key, content),
        None => folder.remove(&key),
    };
    Creation::Created
}

#[async_trait]
impl Backend for Connection {
    async fn put(&self, key: &str, content: Bytes) -> io::Result<()> {
        self.write(key, Some(content), false).await.map(drop)
    }

    async fn create(&self, key: &str, content: Bytes) -> io::Result<Creation> {
        self.write(key, Some(content), self.0.world.has_exclusive_create).await
    }

    async fn get(&self, key: &str) -> io::Result<Option<Bytes>> {
        self.read(|bucket| bucket.get(key)).await
    }

    async fn list(&self, folder: &str, after: &str, visit: &mut Visitor<'_>) -> io::Result<()> {
        self.read(|bucket| {
            let Some(files) = bucket.folders.get(top_folder(folder)) else { return };
            for (key, _) in files.range(format!("{}\0", folder.max(after))..format!("{folder}~")) {
                visit(key, 1);
            }
        })
        .await
    }

    async fn folders(&self) -> io::Result<Vec<String>> {
        self.read(|bucket| bucket.folders.keys().cloned().collect()).await
    }

    async fn delete(&self, keys: &[String]) -> io::Result<()> {
        for key in keys {
            self.write(key, None, false).await?;
        }
        Ok(())
    }
}
