//! The parameters of a query. Those that would change the result and are not implemented are refused by name.

use std::ops::Range;
use std::time::Duration;

use super::error::{QueryError, excerpt};
use super::grouping::Grouping;
use super::local_params::strip_hints;
use super::parameters::{Parameters, invalid};
use super::ranges::RangeFacet;
use crate::domain::dot::Time;
use crate::domain::key::BucketName;

const PARAMETERS_MAX: usize = 1024;
const REQUEST_BYTES_MAX: usize = 256 * 1024;
const LISTED_FIELDS_MAX: usize = 1024;
const GLOB_BYTES_MAX: usize = 256;

/// How a request treats probable mistakes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// Exactly as Solr does.
    Solr,
    /// With Solr's result and a warning, or with an error that shows the correct form.
    Lenient,
    /// With an error that shows the correct form.
    Strict,
    /// The same, for a client that reads maps as documents.
    Documents,
}

impl Dialect {
    pub(crate) fn is_strict(self) -> bool {
        matches!(self, Self::Strict | Self::Documents)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct SolrRequest {
    pub(crate) dialect: Dialect,
    /// Restricts the matches, the counts of problems and the suggested names to one bucket.
    pub(crate) bucket: Option<BucketName>,
    /// Whether the query must wait until the index contains all acknowledged writes.
    pub(crate) is_consistent: bool,
    pub(super) query: String,
    /// A user's text, which has no syntax. A map must contain all its words. Riak's routes do not have this parameter.
    pub(crate) words: Option<String>,
    pub(super) filters: Vec<String>,
    pub(super) default_field: Option<String>,
    /// Whether `q.op` is `AND`, if it is given.
    pub(super) requires_all: Option<bool>,
    pub(super) now: Duration,
    /// Objects that expired before this time do not match. Unlike `now`, a client cannot set it.
    pub(crate) received: Time,
    pub(crate) sort: String,
    pub(crate) start: usize,
    pub(crate) rows: usize,
    pub(crate) fields: FieldList,
    pub(crate) facets: Option<Facets>,
    pub(crate) stats_fields: Option<Vec<String>>,
    pub(crate) grouping: Option<Grouping>,
    pub(crate) cursor: Option<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct Facets {
    pub(crate) queries: Vec<String>,
    pub(crate) fields: Vec<FieldFacet>,
    pub(crate) ranges: Vec<RangeFacet>,
}

#[derive(Clone, Debug)]
pub(crate) struct FieldFacet {
    pub(crate) name: String,
    pub(crate) prefix: String,
    pub(crate) is_by_count: bool,
    pub(crate) offset: usize,
    pub(crate) limit: usize,
    pub(crate) count_min: u64,
    pub(crate) counts_missing: bool,
}

/// The parameter `fl`.
#[derive(Clone, Debug)]
pub(crate) struct FieldList {
    pub(crate) patterns: Vec<String>,
    pub(crate) has_score: bool,
}

impl SolrRequest {
    /// `now` is the time since 1970.
    pub(crate) fn parse(parameters: &[(String, String)], dialect: Dialect, now: Duration) -> Result<Self, QueryError> {
        let given = Parameters(parameters);
        refuse_unsupported(given)?;
        let received = Time(now.as_micros() as u64);
        let now = given.number("NOW")?.map_or(now, Duration::from_millis);
        let request = Self {
            dialect,
            bucket: None,
            is_consistent: given.flag("consistent")?,
            query: strip_hints(given.get("q").unwrap_or_default()).into(),
            words: given.get("words").filter(|_| dialect != Dialect::Solr).map(Into::into),
            filters: given
                .all("fq")
                .map(strip_hints)
                .filter(|filter| !filter.trim().is_empty())
                .map(Into::into)
                .collect(),
            default_field: given.get("df").map(Into::into),
            requires_all: given.get("q.op").map(|operator| operator == "AND"),
            now,
            received,
            sort: given.get("sort").unwrap_or_default().into(),
            start: given.number("start")?.unwrap_or(0),
            rows: given.number("rows")?.unwrap_or(10),
            fields: FieldList::parse(given)?,
            facets: given.flag("facet")?.then(|| facets(given, now)).transpose()?,
            stats_fields: given
                .flag("stats")?
                .then(|| given.distinct("stats.field").into_iter().map(Into::into).collect()),
            grouping: given.flag("group")?.then(|| Grouping::parse(given)).transpose()?,
            cursor: given.get("cursorMark").map(Into::into),
        };
        if request.cursor.is_some() && request.start > 0 {
            return Err(QueryError("Cursor functionality requires start=0".into()));
        }
        if request.cursor.is_some() && request.grouping.is_some() {
            return Err(QueryError("Can not use Grouping with cursorMark".into()));
        }
        Ok(request)
    }

    /// The positions of the requested hits or groups.
    pub(crate) fn page(&self) -> Range<usize> {
        self.start..self.start.saturating_add(self.rows)
    }
}

/// Turns the names and values of a request into text, unless there is too much.
pub(crate) fn parameters(
    given: impl IntoIterator<Item = (impl AsRef<[u8]>, impl AsRef<[u8]>)>,
) -> Result<Vec<(String, String)>, QueryError> {
    let (mut parameters, mut bytes) = (Vec::new(), 0);
    for (name, value) in given {
        bytes += name.as_ref().len() + value.as_ref().len();
        check_size(parameters.len() + 1, bytes)?;
        match (str::from_utf8(name.as_ref()), str::from_utf8(value.as_ref())) {
            (Ok(name), Ok(value)) => parameters.push((name.into(), value.into())),
            _ => return Err(QueryError(format!("the parameter {} is not UTF-8", excerpt(name)))),
        }
    }
    Ok(parameters)
}

pub(crate) fn check_size(parameters: usize, bytes: usize) -> Result<(), QueryError> {
    if parameters > PARAMETERS_MAX || bytes > REQUEST_BYTES_MAX {
        return Err(QueryError(format!(
            "a query is limited to {PARAMETERS_MAX} parameters and {REQUEST_BYTES_MAX} bytes in total"
        )));
    }
    Ok(())
}

fn refuse_unsupported(given: Parameters<'_>) -> Result<(), QueryError> {
    for (name, value) in given.0 {
        let is_refused = match name.as_str() {
            "hl" | "mlt" | "expand" | "debugQuery" => given.flag(name)?,
            "facet.pivot" | "facet.interval" => true,
            "group.query" | "group.func" => given.flag("group")?,
            "group.truncate" | "group.facet" => given.flag("group")? && given.flag(name)?,
            "qt" => !matches!(value.as_str(), "" | "standard" | "search" | "select" | "/select"),
            "shards" | "rq" | "ids" | "json.wrf" => true,
            "debug" => value != "false",
            "defType" => value != "lucene",
            "wt" => !matches!(value.as_str(), "json" | "xml" | "standard"),
            "json.nl" => value != "flat" && value != "map",
            "TZ" => !matches!(value.as_str(), "UTC" | "GMT" | "Etc/UTC" | "Etc/GMT"),
            "facet.field" | "facet.range" | "facet.date" | "stats.field" => value.starts_with("{!"),
            _ if name.ends_with("stats.facet") => given.flag("stats")?,
            _ if name.ends_with("stats.calcdistinct") => given.flag("stats")? && given.flag(name)?,
            _ => name.starts_with("stream."),
        };
        if is_refused {
            return Err(QueryError::unsupported(format_args!("the parameter {}={}", excerpt(name), excerpt(value))));
        }
    }
    Ok(())
}

fn facets(given: Parameters<'_>, now: Duration) -> Result<Facets, QueryError> {
    let fields = given.distinct("facet.field");
    // Each field gets a copy of the prefix.
    check_size(0, fields.len() * given.get("facet.prefix").map_or(0, str::len))?;
    let mut ranges = Vec::new();
    for parameter in ["facet.date", "facet.range"] {
        for name in given.distinct(parameter) {
            ranges.push(RangeFacet::parse(given, parameter, name, now)?);
        }
    }
    Ok(Facets {
        ranges,
        queries: given.distinct("facet.query").into_iter().map(Into::into).collect(),
        fields: fields.into_iter().map(|name| field_facet(given, name)).collect::<Result<_, _>>()?,
    })
}

fn field_facet(given: Parameters<'_>, name: &str) -> Result<FieldFacet, QueryError> {
    let option = |option: &str| given.for_field(name, &format!("facet.{option}"));
    let limit: i64 = given.number(&option("limit"))?.unwrap_or(100);
    let hides_zeros = given.get(&option("zeros")).is_some() && !given.flag(&option("zeros"))?;
    Ok(FieldFacet {
        name: name.into(),
        prefix: given.get(&option("prefix")).unwrap_or_default().into(),
        is_by_count: match given.get(&option("sort")) {
            None => limit > 0,
            Some("count" | "true") => true,
            Some("index" | "lex" | "false") => false,
            Some(other) => return Err(invalid("facet.sort", other)),
        },
        offset: given.number(&option("offset"))?.unwrap_or(0),
        limit: limit.try_into().unwrap_or(usize::MAX),
        count_min: given.number(&option("mincount"))?.unwrap_or(hides_zeros.into()),
        counts_missing: given.flag(&option("missing"))?,
    })
}

impl FieldList {
    fn parse(given: Parameters<'_>) -> Result<Self, QueryError> {
        let mut list = Self { patterns: Vec::new(), has_score: false };
        for name in given.all("fl").flat_map(|names| names.split(',')).flat_map(str::split_whitespace) {
            if name.contains(['(', '[', '{', ':', '\'', '"']) {
                return Err(QueryError::unsupported(format_args!(
                    "a function, transformer or alias in fl, such as '{}',",
                    excerpt(name)
                )));
            }
            if list.patterns.len() == LISTED_FIELDS_MAX || (name.contains('*') && name.len() > GLOB_BYTES_MAX) {
                return Err(QueryError("the field list in fl is too long".into()));
            }
            if name == "score" {
                list.has_score = true;
            } else {
                list.patterns.push(name.into());
            }
        }
        if list.patterns.is_empty() && !list.has_score {
            list.patterns.push("*".into());
        }
        Ok(list)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        !(self.has_score && name == "score") && self.patterns.iter().any(|pattern| fits(pattern, name))
    }
}

/// Whether a name fits a pattern with `*` and `?`.
fn fits(pattern: &str, name: &str) -> bool {
    let (mut pattern, mut name) = (pattern.chars(), name.chars());
    // Where both go on if the last star has to take one more character.
    let mut retry = None;
    loop {
        match pattern.next() {
            Some('*') if pattern.as_str().is_empty() => return true,
            Some('*') => retry = Some((pattern.clone(), name.clone())),
            wanted => match (wanted, name.next(), &mut retry) {
                (_, None, _) => return wanted.is_none(),
                (Some(wanted), Some(found), _) if wanted == found || wanted == '?' => {}
                (_, _, None) => return false,
                (_, _, Some(retry)) => {
                    retry.1.next();
                    (pattern, name) = retry.clone();
                }
            },
        }
    }
}
