//! The requests and output of `ombak search query` and `ombak search problems`.

use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde_json::Value as Json;

use super::CliOutcome;
use super::connection::ServerArgs;
use super::output::escaped;
use crate::api::json::url_name::segment;

#[derive(Debug, Args)]
#[command(
    mut_arg("starttls", |starttls| starttls.hide(true))
)]
pub(crate) struct HttpArgs {
    #[command(flatten)]
    pub(super) server: ServerArgs,
}

#[derive(Debug, Args)]
pub(crate) struct QueryArgs {
    /// Name of the index
    index: String,
    /// Query in Solr syntax. If the query starts with a minus sign, put `--` before it
    #[arg(default_value = "*:*")]
    query: String,
    /// Words that the strings of a map must contain. The text has no syntax
    #[arg(long, value_name = "TEXT")]
    words: Option<String>,
    /// Additional query that results must match. May be repeated
    #[arg(long, value_name = "QUERY")]
    filter: Vec<String>,
    /// Also print the most frequent values of this field, with their counts. May be repeated
    #[arg(long, value_name = "NAME")]
    facet: Vec<String>,
    /// Maximum number of values per facet, up to 1000 [default: 100]
    #[arg(long, value_name = "N", requires = "facet", value_parser = clap::value_parser!(u32).range(1..=1000))]
    facet_limit: Option<u32>,
    /// Wait until the index contains all acknowledged writes
    #[arg(long)]
    consistent: bool,
    /// Run a query that has a probable mistake as Solr would, instead of refusing it
    #[arg(long)]
    solr: bool,
    /// Field to search when a query term does not specify one
    #[arg(long, visible_alias = "df", value_name = "NAME")]
    default_field: Option<String>,
    /// Sort order, such as 'age_counter desc,name_register asc' [default: score desc]
    #[arg(long, value_name = "ORDER")]
    sort: Option<String>,
    /// Comma-separated list of stored fields to print [default: all]
    #[arg(long, value_name = "NAMES")]
    fields: Option<String>,
    /// Maximum number of results, up to 1000. With 0, print the number of results instead
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(0..=1000))]
    limit: u32,
    /// Number of results to skip
    #[arg(long, value_name = "N", default_value_t = 0)]
    start: u32,
    /// Print the full JSON response, including the total count and the scores
    #[arg(long)]
    json: bool,
    /// Include each object's value in the JSON output
    #[arg(long, requires = "json")]
    values: bool,
    #[command(flatten)]
    pub(super) http: HttpArgs,
}

impl QueryArgs {
    pub(super) fn path(&self) -> String {
        let Self { index, query, limit, start, values, .. } = self;
        let (index, query) = (segment(index.as_bytes()), encoded(query));
        let mut path = format!("/v1/search/{index}?q={query}&limit={limit}&start={start}&values={values}");
        for (name, values) in [
            ("words", self.words.as_slice()),
            ("sort", self.sort.as_slice()),
            ("fields", self.fields.as_slice()),
            ("default_field", self.default_field.as_slice()),
            ("filter", self.filter.as_slice()),
            ("facet", self.facet.as_slice()),
        ] {
            path.extend(values.iter().map(|value| format!("&{name}={}", encoded(value))));
        }
        path.extend(self.facet_limit.map(|limit| format!("&facet_limit={limit}")));
        path.extend(self.consistent.then_some("&consistent=true"));
        path.extend(self.solr.then_some("&solr=true"));
        path
    }

    pub(super) fn outcome(&self, page: &Json) -> CliOutcome {
        let mut warnings: Vec<_> =
            items(&page["warnings"]).filter_map(|warning| warning["message"].as_str()).map(str::to_owned).collect();
        if page.get("missing").is_some() {
            warnings.push(format!("{}: use `ombak search problems` to list them", problem_counts(page)));
        }
        if let Some(next) = page["next"].as_u64().filter(|_| !self.json) {
            warnings.push(format!("there are {} hits: use --start {next} for the next page", page["total"]));
        }
        let outcome = if self.json { CliOutcome::json(page) } else { CliOutcome::done(self.text(page)) };
        CliOutcome { warning: (!warnings.is_empty()).then(|| warnings.join("\nombak: ")), ..outcome }
    }

    fn text(&self, page: &Json) -> String {
        let mut text = if self.limit == 0 { format!("{}\n", page["total"]) } else { String::new() };
        text.extend(items(&page["hits"]).map(|hit| format!("{}\t{}\n", object_name(hit), shown(&hit["fields"]))));
        for (field, counts) in page["facets"].as_object().into_iter().flatten() {
            let field = escaped(field.as_bytes());
            text.push('\n');
            text.extend(items(counts).map(|item| format!("{field}\t{}\t{}\n", shown(&item["value"]), item["count"])));
        }
        text
    }
}

#[derive(Debug, Args)]
pub(crate) struct ProblemsArgs {
    /// Name of the index
    index: String,
    /// Maximum number of objects, up to 1000
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
    /// Continue after the page that printed this token
    #[arg(long, value_name = "TOKEN")]
    after: Option<String>,
    /// Wait until the index contains all acknowledged writes
    #[arg(long)]
    consistent: bool,
    /// Print the full JSON response, including the total counts
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub(super) http: HttpArgs,
}

impl ProblemsArgs {
    pub(super) fn path(&self) -> String {
        let Self { index, limit, consistent, .. } = self;
        let after = self.after.as_ref().map(|token| format!("&after={}", encoded(token))).unwrap_or_default();
        format!("/v1/search/{}/problems?limit={limit}&consistent={consistent}{after}", segment(index.as_bytes()))
    }

    pub(super) fn outcome(&self, page: &Json) -> CliOutcome {
        if self.json {
            return CliOutcome::json(page);
        }
        let line = |object: &Json| {
            let reasons: Vec<_> = items(&object["reasons"]).map(shown).collect();
            format!("{}\t{}\t{}\n", object_name(object), shown(&object["state"]), reasons.join("; "))
        };
        let warning =
            page["next"].as_str().map(|next| format!("{}: use --after={next} for the next page", problem_counts(page)));
        CliOutcome { text: items(&page["objects"]).map(line).collect(), warning, ..CliOutcome::default() }
    }
}

fn problem_counts(page: &Json) -> String {
    format!("the index has {} missing and {} incomplete objects", page["missing"], page["incomplete"])
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

fn object_name(object: &Json) -> String {
    let [bucket_type, bucket, key] = ["type", "bucket", "key"].map(|name| shown(&object[name]));
    format!("{bucket_type}/{bucket}\t{key}")
}

pub(super) fn encoded(name: impl AsRef<[u8]>) -> String {
    percent_encode(name.as_ref(), NON_ALPHANUMERIC).to_string()
}

pub(super) fn shown(value: &Json) -> String {
    escaped(value.as_str().map_or_else(|| value.to_string(), Into::into).as_bytes())
}
