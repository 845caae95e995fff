//! `ombak search`: makes, lists, queries and deletes search indexes, over HTTP.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use hyper::{Method, StatusCode};
use serde_json::{Value as Json, json};

use super::http_client::{Break, HttpClient, lost, refused};
use super::mistaken_type::BareName;
use super::output::warn;
use super::search_query::{HttpArgs, ProblemsArgs, QueryArgs, encoded, shown};
use super::target::parse_bucket;
use super::{CliError, CliOutcome};
use crate::admin::config::Settings;
use crate::domain::key::BucketName;
use crate::domain::search::{attached_text, bucket_term};
use crate::search::solr::{Schema, check_schema};
use crate::support::sorting::CollectTree;
use crate::support::text_file;

/// No answer of Ombak is so large.
const ANSWER_BYTES_MAX: usize = 128 * 1024 * 1024;
const SCHEMA_ADVICE: &str = "A schema needs version=\"1.5\", <uniqueKey>_yz_id</uniqueKey>, the _yz_* fields and the \
    _yz_str type. Download /search/schema/_yz_default from the server, and add your fields to it";
const DETACHED: &str = "_dont_index_";

#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  ombak search create people maps/users
  ombak search query people 'age_counter:[18 TO *]' --sort 'name_register asc'
  ombak search delete people maps/users")]
pub(crate) enum SearchCommand {
    /// Create an index if it does not exist, and attach buckets to it. Existing objects are also indexed
    Create(CreateArgs),
    /// Search an index and print the bucket, key and stored fields of each result
    Query(QueryArgs),
    /// List the objects that are missing from an index or only partly indexed, with the reasons
    Problems(ProblemsArgs),
    /// List the indexes and their schemas
    List(HttpArgs),
    /// Detach the given buckets and delete the index. The objects are not deleted
    Delete(IndexArgs),
}

#[derive(Debug, Args)]
pub(crate) struct IndexArgs {
    /// Name of the index
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    index: String,
    /// Bucket type and bucket name. Omit TYPE/ to use the `default` type
    #[arg(value_name = "TYPE/BUCKET")]
    buckets: Vec<OsString>,
    #[command(flatten)]
    http: HttpArgs,
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Solr schema file. The schema is given the same name as the index [default: the built-in _yz_default schema]
    #[arg(long, value_name = "FILE")]
    schema: Option<PathBuf>,
    /// Attach a bucket type, including all its buckets that do not set their own search_index. Can be repeated
    #[arg(long = "type", value_name = "TYPE", value_parser = attachable_type)]
    types: Vec<String>,
    #[command(flatten)]
    target: IndexArgs,
}

fn attachable_type(name: &str) -> Result<String, &'static str> {
    match name {
        "" => Err("the name is empty"),
        "default" => Err("the default type cannot be changed: attach its buckets instead"),
        _ => Ok(name.to_owned()),
    }
}

pub(crate) async fn run(command: &SearchCommand, settings: &Settings) -> Result<CliOutcome, CliError> {
    let (http, buckets) = match command {
        SearchCommand::Create(CreateArgs { target, .. }) | SearchCommand::Delete(target) => {
            (&target.http, &target.buckets[..])
        }
        SearchCommand::Query(QueryArgs { http, .. })
        | SearchCommand::Problems(ProblemsArgs { http, .. })
        | SearchCommand::List(http) => (http, &[][..]),
    };
    let mut buckets: Vec<_> = buckets.iter().map(Bucket::new).collect::<Result<_, _>>()?;
    if let SearchCommand::Create(args) = command {
        buckets.extend(args.types.iter().map(|name| Bucket::all_of_type(name)));
    }
    let (server, mut outcome) = (http.server.http_server(settings).await?, CliOutcome::default());
    let done = HttpClient::with(&server, async |client| {
        let mut api = Api(client);
        match command {
            SearchCommand::Create(args) => {
                api.create(args, &buckets).await?;
                for name in &args.types {
                    api.warn_of_excluded_buckets(name).await;
                }
                outcome.warning = api.mistaken_type(&buckets).await;
            }
            SearchCommand::Delete(args) => {
                for name in args.buckets.iter().filter_map(|bucket| BareName::of(bucket)) {
                    name.warn_if(api.0.listed_type(name.0).await.is_some());
                }
                api.delete(&args.index, &buckets).await?;
            }
            SearchCommand::Query(args) => outcome = args.outcome(&api.ask(Method::GET, &args.path(), None).await?),
            SearchCommand::Problems(args) => outcome = args.outcome(&api.ask(Method::GET, &args.path(), None).await?),
            SearchCommand::List(_) => {
                let line = |index: &Json| format!("{}\t{}\n", shown(&index["name"]), shown(&index["schema"]));
                outcome.text = api.indexes().await?.iter().map(line).collect();
            }
        }
        Ok(())
    });
    match done.await {
        Ok(()) => Ok(outcome),
        Err(Break::Output(error)) => Err(error),
        Err(Break::Refused(reason) | Break::Gone(reason)) => Err(CliError::failed(reason)),
        Err(Break::Lost(reason)) => {
            Err(CliError::failed(format!("HTTP request to {} failed: {reason}", server.address)))
        }
    }
}

struct Bucket {
    id: BucketName,
    name: String,
    props_path: String,
}

impl Bucket {
    fn new(text: &OsString) -> Result<Self, CliError> {
        let id = parse_bucket(text)?;
        let props_path = format!("/types/{}/buckets/{}/props", encoded(&id.bucket_type), encoded(&id.bucket));
        Ok(Self { id, name: text.display().to_string(), props_path })
    }

    fn all_of_type(name: &str) -> Self {
        let id = BucketName { bucket_type: name.to_owned().into(), bucket: "".into() };
        Self { id, name: format!("the bucket type {name}"), props_path: format!("/types/{}/props", encoded(name)) }
    }

    fn how_to_move(&self) -> String {
        let command = if self.id.bucket.is_empty() {
            format!("bucket-type update {}", String::from_utf8_lossy(&self.id.bucket_type))
        } else {
            format!("props set {}", self.name)
        };
        let props = json!({ "props": { "search_index": DETACHED } });
        format!("to remove it from that index, run `ombak {command} '{props}'`, and then repeat this command")
    }
}

struct Api<'a>(HttpClient<'a>);

impl Api<'_> {
    async fn ask(&mut self, method: Method, path: &str, body: Option<(&str, String)>) -> Result<Json, Break> {
        let (head, body) = self.0.send(method, path, body, Duration::ZERO).await?.into_parts();
        let body = self.0.whole(body, ANSWER_BYTES_MAX).await?;
        let json = serde_json::from_slice::<Json>(&body);
        match head.status {
            StatusCode::OK => json.map_err(lost),
            StatusCode::NO_CONTENT => Ok(Json::Null),
            StatusCode::NOT_FOUND if path == "/search/index" => {
                Err(Break::Refused("search is off: set `search = true` in the server's configuration".into()))
            }
            status => Err(refused(
                status.as_u16().into(),
                match json.unwrap_or_default()["detail"].as_str() {
                    Some(detail) => detail.into(),
                    None => String::from_utf8_lossy(&body).trim().into(),
                },
            )),
        }
    }

    async fn put(&mut self, path: &str, body: Json) -> Result<(), Break> {
        self.ask(Method::PUT, path, Some(("application/json", body.to_string()))).await.map(drop)
    }

    async fn indexes(&mut self) -> Result<Vec<Json>, Break> {
        serde_json::from_value(self.ask(Method::GET, "/search/index", None).await?).map_err(lost)
    }

    /// The properties of buckets. Fails with the message from `conflict` if a bucket is in another of the `indexes`.
    async fn props(
        &mut self,
        buckets: &[Bucket],
        index: &str,
        indexes: &[Json],
        conflict: fn(&Bucket, &Json) -> String,
    ) -> Result<Vec<Json>, Break> {
        let mut all = Vec::new();
        for bucket in buckets {
            let props = self.ask(Method::GET, &bucket.props_path, None).await?["props"].clone();
            let present = &props["search_index"];
            if present != index && indexes.iter().any(|other| other["name"] == *present) {
                return Err(Break::Refused(conflict(bucket, present)));
            }
            all.push(props);
        }
        Ok(all)
    }

    async fn attach(&mut self, bucket: &Bucket, index: &str) -> Result<(), Break> {
        self.put(&bucket.props_path, json!({ "props": { "search_index": index } })).await
    }

    async fn create(&mut self, args: &CreateArgs, buckets: &[Bucket]) -> Result<(), Break> {
        let (index, indexes) = (args.target.index.as_str(), self.indexes().await?);
        let conflict = |bucket: &Bucket, other: &Json| {
            format!("{} is already attached to the index {other}: {}", bucket.name, bucket.how_to_move())
        };
        let props = self.props(buckets, index, &indexes, conflict).await?;
        let known = indexes.iter().find(|known| known["name"] == index);
        let n_val = known.or(props.first()).map(|it| &it["n_val"]);
        if let Some((bucket, _)) = buckets.iter().zip(&props).find(|(_, props)| Some(&props["n_val"]) != n_val) {
            let n_val = n_val.map(shown).unwrap_or_default();
            return Err(Break::Refused(format!("{} must have the same n_val as the index ({n_val})", bucket.name)));
        }
        if let Some(file) = &args.schema {
            if let Some(other) = indexes.iter().find(|other| other["name"] != index && other["schema"] == index) {
                return Err(Break::Refused(format!(
                    "the new index needs a schema named {index:?}, but the index {} already uses a schema with that \
                     name: choose another name for the new index",
                    other["name"]
                )));
            }
            if let Some(known) = known.filter(|known| known["schema"] != index) {
                return Err(Break::Refused(format!(
                    "the index exists with the schema {}: to change the schema, run `ombak search delete {index}` \
                     with the attached buckets, and then repeat this command",
                    known["schema"]
                )));
            }
            let unreadable =
                |error| CliError::Argument { argument: "--schema", reason: format!("{}: {error}", file.display()) };
            let xml = text_file::read(file).map_err(|error| Break::Output(unreadable(error)))?;
            check_schema(xml.as_bytes())
                .map_err(|error| Break::Refused(format!("Error storing schema: {error}\n{SCHEMA_ADVICE}")))?;
            if let Some(fields) = Schema::parse(xml.as_bytes()).ok().and_then(|schema| schema.unsupported_fields()) {
                warn(format_args!("some fields use unsupported classes and cannot be searched: {fields}"));
            }
            self.ask(Method::PUT, &format!("/search/schema/{}", encoded(index)), Some(("application/xml", xml)))
                .await?;
        }
        let options = json!({ "schema": args.schema.as_ref().map(|_| index), "n_val": n_val });
        self.put(&format!("/search/index/{}", encoded(index)), options).await?;
        for bucket in buckets {
            match self.attach(bucket, index).await {
                Err(Break::Refused(reason)) => {
                    let name = &bucket.name;
                    return Err(Break::Refused(format!(
                        "the index exists, but {name} could not be attached, and any remaining buckets were skipped: \
                         {reason}"
                    )));
                }
                other => other?,
            }
        }
        Ok(())
    }

    async fn warn_of_excluded_buckets(&mut self, bucket_type: &str) {
        let name = bucket_type.escape_debug();
        let Some(listed) = self.0.listed_type(bucket_type).await else {
            warn(format_args!(
                "cannot list the buckets of {name}: any that set their own search_index were not attached"
            ));
            return;
        };
        let excluded = &listed["search_excluded"];
        let Some(buckets) = excluded["buckets"].as_array() else { return };
        let names: Vec<_> = buckets.iter().map(|bucket| format!("{name}/{}", shown(bucket))).collect();
        warn(format_args!(
            "buckets that set their own search_index were not attached ({} in total): {}. To attach them, pass them \
             as TYPE/BUCKET arguments",
            excluded["total"],
            names.join(", ")
        ));
    }

    /// Warns about the first argument without a slash that is also the name of a bucket type.
    async fn mistaken_type(&mut self, buckets: &[Bucket]) -> Option<String> {
        for Bucket { name, .. } in buckets.iter().filter(|it| it.id.is_default_type() && !it.name.contains('/')) {
            if self.0.listed_type(name).await.is_some() {
                let name = name.escape_debug();
                return Some(format!(
                    "attached the bucket default/{name}, not the bucket type {name}: to attach a type, use `--type {name}`"
                ));
            }
        }
        None
    }

    async fn delete(&mut self, index: &str, buckets: &[Bucket]) -> Result<(), Break> {
        let indexes = self.indexes().await?;
        if indexes.iter().all(|known| known["name"] != index) {
            return Err(Break::Refused("there is no such search index".into()));
        }
        let conflict = |bucket: &Bucket, other: &Json| {
            format!("{} belongs to a different index, {other}: omit it from this command", bucket.name)
        };
        let props = self.props(buckets, index, &indexes, conflict).await?;
        // An index that is attached again must be built again. So nothing is detached unless that is all it takes.
        let path = format!("/search/index/{}", encoded(index));
        let refusal = match self.ask(Method::DELETE, &path, None).await {
            Err(Break::Refused(refusal)) => refusal,
            other => return other.map(drop),
        };
        let attached = buckets
            .iter()
            .zip(&props)
            .filter(|(bucket, props)| props["search_index"] == index && refusal.contains(&bucket_term(&bucket.id)))
            .map(|(bucket, _)| bucket);
        let names: BTreeSet<_> = attached.clone().map(|bucket| bucket.id.clone()).collect_tree();
        if refusal != attached_text(&Vec::from_iter(names)) {
            let hint = if refusal.contains("associate buckets") {
                ": to delete the index, pass each attached bucket as a TYPE/BUCKET argument"
            } else {
                ""
            };
            return Err(Break::Refused(refusal + hint));
        }
        let mut detached = Vec::new();
        let deleting = async {
            for bucket in attached {
                self.attach(bucket, DETACHED).await?;
                detached.push(bucket);
            }
            self.ask(Method::DELETE, &path, None).await.map(drop)
        };
        let mut deleted = deleting.await;
        // A permission may be missing, or somebody has attached another bucket meanwhile.
        if let Err(Break::Refused(reason)) = &mut deleted {
            for bucket in detached {
                match self.attach(bucket, index).await {
                    Err(Break::Refused(why)) => {
                        *reason += &format!(
                            "; the bucket {} was detached from the index and cannot be attached again: {why}",
                            bucket.name
                        )
                    }
                    other => other?,
                }
            }
        }
        deleted
    }
}
