//! The first half of a pass: it goes through the types and their buckets, and gathers the names of the keys.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::job::{Job, Type, Types};
use super::names::{bucket_text, type_text};
use super::plan::{Event, Mode};
use super::settings::{Settings, Unserved};
use super::source::{Answer, Link};
use super::stop::Stop;
use crate::api::pbc::client::Listing;
use crate::backup::spool::{Sorted, Spool};
use crate::domain::dot::Time;
use crate::domain::key::{BucketName, DEFAULT_TYPE};
use crate::domain::props::BucketProps;
use crate::engine::{Engine, Topic};
use crate::support::receipt::Receipt;

const NAMES_PER_PAGE: usize = 1000;

pub(super) struct Survey<'a> {
    pub(super) job: &'a Job,
    pub(super) link: Link,
    /// Whether it says what is not served. Later passes do not repeat that.
    pub(super) is_first: bool,
    /// The search indexes of the source.
    pub(super) indexes: Answer<Vec<Bytes>>,
}

/// A type that was found fit.
struct Found {
    props: BucketProps,
    /// The default type has none.
    settings: Option<Settings>,
}

impl Survey<'_> {
    /// Lists the keys of the source. A pass that follows or verifies also needs those that are only here.
    pub(super) async fn list(&mut self, names: &[Bytes]) -> Result<(Types, Sorted), Stop> {
        let (job, mut types) = (self.job, Types::new());
        let mut keys = Spool::new(&job.target.scratch)?;
        let listings = job.plan.listings();
        for name in names {
            let Some(found) = self.visit_type(name).await? else { continue };
            types.insert(name.clone(), self.begin(name, &found).await?);
            let mut buckets = Spool::new(&job.target.scratch)?;
            let named = |bucket| BucketName { bucket_type: name.clone(), bucket };
            let mut take = |part: Vec<Bytes>| part.into_iter().try_for_each(|it| buckets.push(&named(it), &[]));
            for _ in 0..listings {
                if let Err(reason) = self.link.list(Listing::Buckets(name.clone()), &mut take).await? {
                    job.problem(&type_text(name), &format!("this type's buckets cannot be listed: {reason}")).await;
                    break;
                }
            }
            let mut buckets = buckets.sorted()?.names()?;
            while let Some(listed) = buckets.next().await? {
                self.visit_bucket(&listed.bucket, &found).await?;
                self.list_keys(&listed.bucket, &mut keys).await?;
            }
            if let Some(engine) = &job.target.engine
                && (job.is_following() || job.plan.mode == Mode::Verify)
            {
                self.list_here(engine, name, &mut keys).await?;
            }
        }
        Ok((types, keys.sorted()?))
    }

    /// Riak takes each key from one replica, which it picks anew for each listing.
    async fn list_keys(&mut self, bucket: &BucketName, keys: &mut Spool) -> Result<(), Stop> {
        let job = self.job;
        let count = |listed: usize| _ = job.listed.fetch_add(listed as u64, Ordering::Relaxed);
        for listing in 0..job.plan.listings() {
            if let Err(reason) = self.link.list_keys((bucket, listing), keys, &count).await? {
                job.problem(&bucket_text(bucket), &format!("this bucket's keys cannot be listed: {reason}")).await;
                break;
            }
        }
        Ok(())
    }

    /// Goes through the types and buckets of keys that the user has named.
    pub(super) async fn visit(&mut self, names: &[Bytes], keys: &Sorted) -> Result<Types, Stop> {
        let (mut types, mut keys) = (Types::new(), keys.names()?);
        let (mut last, mut found) = (None::<BucketName>, None);
        while let Some(name) = keys.next().await? {
            let bucket_type = &name.bucket.bucket_type;
            if last.as_ref() == Some(&name.bucket) || !names.contains(bucket_type) {
                continue;
            }
            if last.is_none_or(|last| last.bucket_type != bucket_type) {
                found = self.visit_type(bucket_type).await?;
                if let Some(found) = &found {
                    types.insert(bucket_type.clone(), self.begin(bucket_type, found).await?);
                }
            }
            if let Some(found) = &found {
                self.visit_bucket(&name.bucket, found).await?;
            }
            last = Some(name.bucket);
        }
        Ok(types)
    }

    async fn list_here(&self, engine: &Engine, bucket_type: &Bytes, keys: &mut Spool) -> Result<(), Stop> {
        let (patience, receipt) = (self.job.plan.access.listing_timeout, &mut Receipt::default());
        let mut buckets = engine.list_buckets(bucket_type.clone(), patience, NAMES_PER_PAGE)?;
        while let Some(page) = buckets.next(receipt).await? {
            for bucket in page {
                let bucket = BucketName { bucket_type: bucket_type.clone(), bucket };
                let mut listing = engine.list_keys(bucket.clone(), patience, NAMES_PER_PAGE)?;
                while let Some(page) = listing.next(receipt).await? {
                    page.iter().try_for_each(|key| keys.push(&bucket, key))?;
                    tokio::task::yield_now().await;
                }
            }
        }
        Ok(())
    }

    /// Copies or compares a type. `None` if its objects are left out.
    async fn visit_type(&mut self, name: &Bytes) -> Result<Option<Found>, Stop> {
        if name == DEFAULT_TYPE {
            return Ok(Some(Found {
                props: self.job.target.limits.default_props().unwrap_or_default(),
                settings: None,
            }));
        }
        let settings = self.link.type_props(name).await?.and_then(Settings::new);
        match async { self.settle_type(name, settings?).await }.await {
            Ok(found) => Ok(Some(found)),
            Err(reason) => {
                self.job
                    .problem(&type_text(name), &format!("the bucket type and its objects are skipped: {reason}"))
                    .await;
                Ok(None)
            }
        }
    }

    async fn settle_type(&self, name: &Bytes, settings: Settings) -> Result<Found, String> {
        let (job, subject, props) = (self.job, type_text(name), settings.of_type()?);
        if let Some(engine) = job.target.engine.as_ref().filter(|_| props.is_consistent()) {
            engine.check_consistency().map_err(|error| error.to_string())?;
        }
        self.tell_unserved(&subject, settings.unserved(&self.indexes)).await;
        if let Some(engine) = job.writes_to() {
            settings.copy_type(engine, name).await?;
        } else if let Some(engine) = &job.target.engine {
            let here = engine.buckets().type_props(name);
            if let Err(difference) = settings.compare(here.as_deref()) {
                if here.is_none_or(|here| here.datatype != props.datatype) {
                    return Err(difference);
                }
                job.problem(&subject, &difference).await;
            }
        }
        Ok(Found { props, settings: Some(settings) })
    }

    /// Copies or compares the properties of a bucket.
    async fn visit_bucket(&mut self, name: &BucketName, of_type: &Found) -> Result<(), Stop> {
        let (job, subject) = (self.job, bucket_text(name));
        let settings = self.link.bucket_props(name).await?.and_then(Settings::new);
        let settled = async {
            let settings = settings.map_err(|reason| format!("the properties cannot be read: {reason}"))?;
            let told = of_type.settings.as_ref().map(|of_type| of_type.unserved(&self.indexes)).unwrap_or_default();
            self.tell_unserved(
                &subject,
                settings.unserved(&self.indexes).into_iter().filter(|it| !told.contains(it)).collect(),
            )
            .await;
            match (job.writes_to(), &job.target.engine) {
                (Some(engine), _) => {
                    let copied = settings.copy_bucket(engine, name, of_type.settings.as_ref()).await;
                    copied.map_err(|reason| format!("the properties are not copied: {reason}"))
                }
                (None, Some(engine)) => settings.compare(engine.buckets().props(name).as_deref()),
                (None, None) => Ok(()),
            }
        };
        if let Err(reason) = settled.await {
            job.problem(&subject, &reason).await;
        }
        Ok(())
    }

    async fn tell_unserved(&self, subject: &str, unserved: Vec<Unserved>) {
        for unserved in unserved {
            match unserved {
                Unserved::Remark(text) if self.is_first => self.job.remark(subject, &text).await,
                Unserved::Remark(_) => {}
                Unserved::Problem(text) => self.job.problem(subject, &text).await,
            }
        }
    }

    async fn begin(&self, name: &Bytes, found: &Found) -> Result<Arc<Type>, Stop> {
        Ok(Arc::new(Type { props: found.props.clone(), resumed_since: self.resumed_since(name).await? }))
    }

    /// When an earlier import of a type began, if it has not ended. Otherwise this one is noted as begun.
    async fn resumed_since(&self, name: &Bytes) -> Result<Option<Time>, Stop> {
        let (Some(engine), topic) = (self.job.writes_to(), Topic::Unfinished(name)) else { return Ok(None) };
        let receipt = &mut Receipt::default();
        if self.job.plan.mode != Mode::Copy {
            // It reads every key again, and no later import may take its work for that of the earlier one.
            return Ok(engine.write_ledger_entry(topic, None, receipt).await.map(|()| None)?);
        }
        let Some((began, _)) = engine.ledger_entry(topic).await? else {
            return Ok(engine.write_ledger_entry(topic, Some(Bytes::new()), receipt).await.map(|()| None)?);
        };
        let text = "resuming an interrupted import. Objects that were already copied are not read again";
        self.job.tell(Event::Warning(format!("{}: {text}", type_text(name)))).await;
        Ok(Some(began))
    }
}
