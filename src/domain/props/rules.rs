//! Which changes of properties are refused, and for which reason.

use super::error::{PropertyError, PropsError, Reason};
use super::extensions::{CHANGES_RETENTION_MS_MAX, RETENTION_RULE};
use super::{BucketProps, EXPIRE_AT_FIELD, HLL_PRECISION_DEFAULT, INDEXES, Property, REGISTER_SUFFIX};
use crate::domain::datatype::DataType;
use crate::domain::hll;
use crate::domain::quorum::Quorum;
use crate::support::erlang::print;
use crate::support::sorting::DynSort;

/// The greatest size of a new value of a property, in bytes. The properties of all buckets stay in memory.
const PROPERTY_BYTES_MAX: usize = 256 * 1024;

/// A change of a bucket or bucket type. Properties that it does not name keep their values.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PropsChange {
    /// The new values, in the order in which they take effect.
    pub properties: Vec<Property>,
}

/// The kinds of bucket types. The rules for changes depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// The default type and its buckets.
    Default,
    /// A type of plain objects.
    Plain,
    /// A type whose values are written once.
    WriteOnce,
    /// A type with a data type.
    DataType,
    /// A strongly consistent type.
    Consistent,
}

impl Kind {
    /// The properties for which the kind has rules of its own. Riak checks these first.
    fn ruled(self) -> &'static [&'static str] {
        match self {
            Self::Default => &[],
            Self::Plain => &["datatype", "consistent", "write_once"],
            Self::WriteOnce => &["write_once", "consistent", "datatype"],
            Self::DataType => &["datatype", "allow_mult", "hll_precision"],
            Self::Consistent => &["consistent", "n_val"],
        }
    }
}

impl BucketProps {
    fn kind(&self) -> Kind {
        if self.consistent == Some(true) {
            Kind::Consistent
        } else if self.is_write_once() {
            Kind::WriteOnce
        } else if self.datatype.is_some() {
            Kind::DataType
        } else {
            Kind::Plain
        }
    }

    /// The properties after a change of a bucket or an active type. `is_default` says whether this is the default type
    /// or one of its buckets.
    ///
    /// # Errors
    /// When properties are refused. The error has a reason for each.
    pub fn changed(&self, change: PropsChange, is_default: bool) -> Result<Self, PropsError> {
        let kind = if is_default { Kind::Default } else { self.kind() };
        let rule = |property: &Property| self.refused_change(kind, property);
        self.clone().with(change.properties, kind, rule)
    }

    /// The properties of a new type.
    ///
    /// # Errors
    /// When properties are refused. The error has a reason for each.
    pub fn created(n_val: u32, change: PropsChange) -> Result<Self, PropsError> {
        // Riak checks properties in the order of their names. If one is there twice, the first counts.
        let mut properties = change.properties;
        properties.dyn_sort_by(|a, b| a.name().cmp(b.name()));
        properties.dedup_by(|a, b| a.name() == b.name());
        let mut asked = Self::of_new_type(n_val);
        properties.iter().for_each(|property| asked.set(property.clone()));
        let rule = |property: &Property| asked.refused_creation(property);
        let mut props = Self::of_new_type(n_val).with(properties, asked.kind(), rule)?;
        if props.data_type() == Some(DataType::Hll) {
            props.hll_precision.get_or_insert(HLL_PRECISION_DEFAULT);
        }
        Ok(props)
    }

    /// Sets properties. Riak first applies the rules of the kind, then checks each value, and then checks whether the
    /// values fit together. It lists the last fault first.
    ///
    /// # Errors
    /// When properties are refused. The error has a reason for each.
    fn with(
        mut self,
        properties: Vec<Property>,
        kind: Kind,
        rule: impl Fn(&Property) -> Option<String>,
    ) -> Result<Self, PropsError> {
        let mut errors = Vec::new();
        for &name in kind.ruled() {
            let refused = properties.iter().filter(|property| property.name() == name).find_map(&rule);
            errors.extend(refused.map(|text| PropertyError::new(name, Reason::Text(text))));
        }
        let ruled_out: Vec<_> = errors.iter().map(|error| error.property.clone()).collect();
        for property in properties.into_iter().filter(|property| ruled_out.iter().all(|name| name != property.name())) {
            errors.extend(refused_value(&property, kind));
            // Data types without HyperLogLogs drop the precision. Plain types store it.
            let is_dropped = kind == Kind::DataType && self.data_type() != Some(DataType::Hll);
            if !(is_dropped && matches!(property, Property::HllPrecision(_))) {
                self.set(property);
            }
        }
        if self.last_write_wins && self.dvv_enabled {
            let text = "If last_write_wins is true, dvv_enabled must be false";
            errors.push(PropertyError::new("dvv_enabled", Reason::Text(text.into())));
        }
        if let Some(reason) = self.refused_deadline_field(kind) {
            errors.push(PropertyError::new(EXPIRE_AT_FIELD, Reason::Text(format!("{EXPIRE_AT_FIELD} {reason}"))));
        }
        if self.indexes().next().is_some() && (kind != Kind::DataType || self.data_type() != Some(DataType::Map)) {
            errors.push(PropertyError::new(INDEXES, Reason::Text("indexes requires a bucket type of maps".into())));
        }
        errors.reverse();
        if errors.is_empty() { Ok(self) } else { Err(PropsError(errors)) }
    }

    /// Why `expire_at_field` does not fit the data type; `None` if it does.
    fn refused_deadline_field(&self, kind: Kind) -> Option<&'static str> {
        let name = self.deadline_field().filter(|_| self.datatype.is_some())?;
        if kind != Kind::DataType || self.data_type() != Some(DataType::Map) {
            return Some("is available only for maps and plain objects");
        }
        let is_nested = memchr::memmem::find(name, b"_map.").is_some();
        (is_nested || name.starts_with(b"base64:") || !name.ends_with(REGISTER_SUFFIX))
            .then_some("must name a top-level register, such as expires_register")
    }

    /// Why an existing bucket or type of this kind cannot have a new value; `None` if it can.
    fn refused_change(&self, kind: Kind, property: &Property) -> Option<String> {
        let text = match (kind, property) {
            (Kind::Plain | Kind::WriteOnce, Property::Consistent(true)) => {
                "Write once buckets must not be consistent=true"
            }
            (Kind::Plain, Property::WriteOnce(true)) => "Cannot set existing bucket type to `write_once`",
            (Kind::WriteOnce, Property::WriteOnce(false)) => "Cannot modify write_once property once set to true",
            (Kind::Plain, Property::Datatype(_)) => "`datatype` must not be defined.",
            (Kind::WriteOnce, Property::Datatype(_)) => "Write once buckets must not have datatype defined",
            (Kind::DataType, Property::Datatype(name)) if self.datatype.as_ref() != Some(name) => {
                return Some(unsupported_data_type(name));
            }
            (Kind::DataType, Property::AllowMult(false)) => "Data Type buckets must be allow_mult=true",
            (Kind::DataType, Property::HllPrecision(precision)) if self.data_type() == Some(DataType::Hll) => {
                let most = self.hll_precision.unwrap_or(HLL_PRECISION_DEFAULT);
                return refused_precision(*precision, most);
            }
            (Kind::Consistent, Property::Consistent(false)) => "cannot update consistent property",
            (Kind::Consistent, Property::NVal(n_val)) if *n_val != self.n_val => {
                "n_val cannot be modified for existing consistent type"
            }
            _ => return None,
        };
        Some(text.into())
    }

    /// Why a new type with these properties cannot have one of them; `None` if it can.
    fn refused_creation(&self, property: &Property) -> Option<String> {
        let text = match property {
            // Riak says "must be not be".
            Property::Consistent(true) if self.is_write_once() => "Write once buckets must be not be consistent=true",
            Property::Datatype(_) if self.is_write_once() => "Write once buckets must not have datatype defined",
            Property::Datatype(name) if DataType::from_name(name).is_none() => {
                return Some(unsupported_data_type(name));
            }
            Property::AllowMult(false) => "Data Type buckets must be allow_mult=true",
            Property::HllPrecision(precision) if self.data_type() == Some(DataType::Hll) => {
                return refused_precision(*precision, u32::from(*hll::PRECISIONS.end()));
            }
            _ => return None,
        };
        Some(text.into())
    }
}

/// Why a bucket of this kind cannot have a value, whatever its other properties are; `None` if it can.
fn refused_value(property: &Property, kind: Kind) -> Option<PropertyError> {
    let reason = match property {
        Property::Unfit(error) => return Some(error.clone()),
        _ if property.size_bytes() > PROPERTY_BYTES_MAX => {
            Reason::Text(format!("a property is limited to {PROPERTY_BYTES_MAX} bytes"))
        }
        Property::NVal(0) | Property::OldVclock(0) | Property::BigVclock(0) | Property::SmallVclock(0) => {
            Reason::Atom("not_integer")
        }
        Property::ChangesRetentionMs(ms) if *ms > CHANGES_RETENTION_MS_MAX => Reason::Text(RETENTION_RULE.into()),
        Property::R(quorum) | Property::W(quorum) | Property::Rw(quorum)
            if *quorum == Quorum::DEFAULT || quorum.0 == 0 =>
        {
            Reason::Atom("not_valid_quorum")
        }
        Property::Pr(Quorum::DEFAULT)
        | Property::Pw(Quorum::DEFAULT)
        | Property::Dw(Quorum::DEFAULT)
        | Property::NodeConfirms(Quorum::DEFAULT) => Reason::Atom("not_valid_quorum"),
        Property::Consistent(true) if kind != Kind::Consistent => {
            Reason::Text("cannot update consistent property".into())
        }
        Property::WriteOnce(true) if kind != Kind::WriteOnce => {
            Reason::Text("cannot update write_once property".into())
        }
        _ => return None,
    };
    Some(PropertyError::new(property.name(), reason))
}

fn unsupported_data_type(name: &[u8]) -> String {
    format!("{} not supported for bucket datatype property", print::atom(name))
}

/// Why HyperLogLogs cannot have a precision; `None` if they can.
fn refused_precision(precision: u32, most: u32) -> Option<String> {
    let is_valid =
        precision <= most && u8::try_from(precision).is_ok_and(|precision| hll::PRECISIONS.contains(&precision));
    (!is_valid).then(|| unsupported_precision(&precision.to_string()))
}

/// The error text for a precision, with `precision` as the request gave it.
pub(super) fn unsupported_precision(precision: &str) -> String {
    format!(
        "{precision} not supported for Hyperloglog precision property for bucket type. Precision must be an integer \
         between 4 and 16, inclusive (3 < p < 17) and precision can be reduced but never increased after initial setting"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(properties: &[Property]) -> PropsChange {
        PropsChange { properties: properties.to_vec() }
    }

    fn refusal(props: &BucketProps, properties: &[Property]) -> String {
        props.changed(change(properties), false).unwrap_err().to_string()
    }

    fn created(properties: &[Property]) -> BucketProps {
        BucketProps::created(3, change(properties)).unwrap()
    }

    #[test]
    fn refusals_read_as_riaks() {
        let plain = created(&[]);
        assert_eq!(refusal(&plain, &[Property::NVal(0)]), "[{n_val,not_integer}]");
        assert_eq!(refusal(&plain, &[Property::R(Quorum(0))]), "[{r,not_valid_quorum}]");
        let text = r#"[{consistent,"Write once buckets must not be consistent=true"}]"#;
        assert_eq!(refusal(&plain, &[Property::Consistent(true)]), text);
        let text = r#"[{dvv_enabled,"If last_write_wins is true, dvv_enabled must be false"}]"#;
        assert_eq!(refusal(&plain, &[Property::LastWriteWins(true)]), text);
    }

    #[test]
    fn several_refusals_are_listed_backwards() {
        let both = [Property::NVal(0), Property::OldVclock(0)];
        assert_eq!(refusal(&created(&[]), &both), "[{old_vclock,not_integer},{n_val,not_integer}]");
    }

    #[test]
    fn rules_of_a_kind_come_before_those_of_every_bucket() {
        let invalid = [Property::BigVclock(0), Property::Consistent(true)];
        let general = r#"[{consistent,"cannot update consistent property"},{big_vclock,not_integer}]"#;
        let error = BucketProps::of_default_type(3).changed(change(&invalid), true).unwrap_err();
        assert_eq!(error.to_string(), general);
        assert_eq!(refusal(&created(&[Property::Datatype("set".into())]), &invalid), general);
        let ruled = r#"[{big_vclock,not_integer},{consistent,"Write once buckets must not be consistent=true"}]"#;
        assert_eq!(refusal(&created(&[]), &invalid), ruled);

        let once = created(&[Property::WriteOnce(true)]);
        let invalid = [Property::Consistent(true), Property::WriteOnce(false), Property::Datatype("set".into())];
        let names = once.changed(change(&invalid), false).unwrap_err().0.into_iter().map(|error| error.property);
        assert_eq!(names.collect::<Vec<_>>(), ["datatype", "consistent", "write_once"]);
    }

    #[test]
    fn names_of_data_types_are_printed_as_atoms() {
        let sets = created(&[Property::Datatype("set".into())]);
        for (name, printed) in [("map", "map"), ("_dont_index_", "'_dont_index_'"), ("", "''")] {
            let text = format!("[{{datatype,\"{printed} not supported for bucket datatype property\"}}]");
            assert_eq!(refusal(&sets, &[Property::Datatype(name.into())]), text);
        }
    }

    #[test]
    fn a_new_type_is_looked_at_in_the_order_of_names() {
        let given = [Property::W(Quorum(0)), Property::NVal(0), Property::NVal(5), Property::R(Quorum(0))];
        let errors = BucketProps::created(3, change(&given)).unwrap_err();
        assert_eq!(errors.to_string(), "[{w,not_valid_quorum},{r,not_valid_quorum},{n_val,not_integer}]");
        assert_eq!(created(&[Property::NVal(2), Property::NVal(5)]).n_val, 2);
    }

    #[test]
    fn properties_that_nobody_knows_are_kept() {
        let colour = |value: &str| Property::Other("colour".into(), value.into());
        let green = created(&[colour("green")]);
        let red = green.changed(change(&[colour("red"), Property::NodeConfirms(Quorum(1))]), false).unwrap();
        assert_eq!((&red.extensions.inert["colour"][..], red.node_confirms), ("red", 1));
    }

    #[test]
    fn a_data_type_bucket_keeps_its_type_and_siblings() {
        let sets = created(&[Property::Datatype("set".into())]);
        assert!(sets.changed(change(&[Property::Datatype("set".into())]), false).is_ok());
        assert!(refusal(&sets, &[Property::Datatype("map".into())]).contains("map not supported"));
        assert!(refusal(&sets, &[Property::AllowMult(false)]).contains("must be allow_mult=true"));
        assert_eq!(sets.hll_precision, None);
    }

    #[test]
    fn hll_precision_only_goes_down() {
        let hlls = created(&[Property::Datatype("hll".into())]);
        assert_eq!(hlls.hll_precision, Some(14));
        let lower = hlls.changed(change(&[Property::HllPrecision(10)]), false).unwrap();
        assert!(refusal(&lower, &[Property::HllPrecision(11)]).starts_with("[{hll_precision,\"11 not supported"));
        assert!(refusal(&lower, &[Property::HllPrecision(3)]).starts_with("[{hll_precision,\"3 not supported"));
    }

    #[test]
    fn a_new_type_may_not_contradict_itself() {
        let refused = |properties: &[Property]| BucketProps::created(3, change(properties)).is_err();
        assert!(refused(&[Property::WriteOnce(true), Property::Consistent(true)]));
        assert!(refused(&[Property::WriteOnce(true), Property::Datatype("set".into())]));
        assert!(refused(&[Property::Datatype("nonsense".into())]));
        assert!(refused(&[Property::Datatype("set".into()), Property::AllowMult(false)]));
        assert!(refused(&[Property::LastWriteWins(true)]));
        assert!(!refused(&[Property::LastWriteWins(true), Property::DvvEnabled(false)]));
    }
}
