//! Words the answers about bucket types. The texts are those of Riak's own command.

use super::admin::bucket_types::change_of;
use super::admin::types::bucket_type::BucketTypeState;
use super::admin::{Admin, AdminError};
use super::message::ControlReply;
use crate::api::riak::props_reasons;
use crate::domain::datatype::DataType;
use crate::domain::key::DEFAULT_TYPE;
use crate::domain::props::{BucketProps, Property, PropsChange};
use crate::engine::{CreateError, DeclaredType, TypeError};
use crate::support::erlang::print;
use crate::support::sorting::DynSort;

const UNDEFINED: ControlReply = ControlReply::BucketTypeStatus { state: BucketTypeState::Undefined, props: Vec::new() };

/// The state and properties of a type, `default` included.
pub(super) fn status(admin: &Admin, name: &str) -> ControlReply {
    let Some(found) = admin.engine.buckets().created_type(name.as_bytes()) else { return UNDEFINED };
    let state = if found.active { BucketTypeState::Active } else { BucketTypeState::Ready };
    let mut props = printed(&found.props);
    // Riak does not show these properties for the default type.
    if name.as_bytes() != DEFAULT_TYPE {
        props.push(("active".into(), found.active.to_string()));
        props.push(("claimant".into(), print::atom(&admin.node_name)));
    }
    props.dyn_sort();
    ControlReply::BucketTypeStatus { state, props }
}

pub(super) async fn create(admin: &Admin, name: &str, props: Option<&str>) -> ControlReply {
    let created = ControlReply::BucketTypeCreated { none_active: none_active(admin) };
    admin.create_type(name, props).await.map_or_else(|error| refusal(name, error), |()| created)
}

pub(super) async fn update(admin: &Admin, name: &str, props: &str) -> ControlReply {
    admin.update_type(name, props).await.map_or_else(|error| refusal(name, error), |()| ControlReply::BucketTypeUpdated)
}

pub(super) async fn activate(admin: &Admin, name: &str) -> ControlReply {
    let none_active = none_active(admin);
    match admin.activate_type(name).await {
        Ok(()) => ControlReply::BucketTypeActivated { none_active },
        Err(AdminError::Type(TypeError::Undefined)) => UNDEFINED,
        Err(AdminError::Type(TypeError::Props(error))) => ControlReply::failed(props_reasons(&error).join("; ")),
        Err(error) => ControlReply::failed(error),
    }
}

/// Checks a declaration with the properties in `{"props":{…}}`. The error is one line.
pub(crate) fn declared_type(name: &str, props: &str, n_val_default: u32) -> Result<DeclaredType, String> {
    let change = change_of(props).map_err(|problem| match serde_json::from_str::<serde_json::Value>(props) {
        Ok(_) => problem.to_string(),
        Err(cause) => format!("{problem}: {cause}"),
    })?;
    // The type is activated at once, so a warning would come too late.
    if let Some(misplaced) = beside_props(props) {
        return Err(misplaced);
    }
    if let Some(names) = unknown_names(&change) {
        return Err(format!(
            "unknown properties: {names}. Check the spelling. In the TOML file, server settings must come before \
             [bucket_types], and bucket type names that contain a dot must be quoted. To set custom properties, use \
             `ombak bucket-type update`"
        ));
    }
    let known = DataType::ALL.map(DataType::name);
    let is_unknown =
        |property: &Property| matches!(property, Property::Datatype(given) if known.iter().all(|name| given != name));
    let advice = change.properties.iter().any(is_unknown).then(|| format!(": use one of {}", known.join(", ")));
    DeclaredType::new(name.to_owned().into(), change, n_val_default)
        .map_err(|error| creation_refusal(error) + advice.as_deref().unwrap_or_default())
}

/// Why a type cannot be created, in one line.
pub(crate) fn creation_refusal(error: CreateError) -> String {
    match error {
        CreateError::Props(error) => props_reasons(&error).join("; "),
        error => error.to_string(),
    }
}

/// A warning if `{"props":{…}}` has unknown properties. Riak takes them in silence, but most are misspelt.
pub(crate) fn unknown_properties(props: &str) -> Option<String> {
    let unknown = unknown_names(&change_of(props).ok()?);
    let unknown = unknown.map(|names| format!("unknown properties are stored, but have no effect: {names}"));
    beside_props(props).into_iter().chain(unknown).reduce(|first, second| format!("{first}; {second}"))
}

/// Riak ignores what stands beside `props`. `ombak bucket-type status --json` prints two members there.
fn beside_props(text: &str) -> Option<String> {
    let members: serde_json::Map<_, _> = serde_json::from_str(text).ok()?;
    let others = members.keys().filter(|name| !["props", "name", "active"].contains(&name.as_str()));
    let names: Vec<_> = others.map(|name| format!("{name:?}")).collect();
    (!names.is_empty()).then(|| format!("properties outside of \"props\" have no effect: {}", names.join(", ")))
}

fn unknown_names(change: &PropsChange) -> Option<String> {
    let unknown = change.properties.iter().filter(|property| property.is_unknown());
    let names: Vec<_> = unknown.map(|property| format!("{:?}", property.name())).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// Whether no type was active before this command. Riak then prints a warning.
fn none_active(admin: &Admin) -> bool {
    !admin.engine.buckets().types().iter().any(|(_, active)| *active)
}

fn refusal(name: &str, error: AdminError) -> ControlReply {
    let reason = match error {
        AdminError::MalformedProps(problem) => return ControlReply::BucketTypeBadProps { problem },
        AdminError::Create(CreateError::Props(error)) | AdminError::Type(TypeError::Props(error)) => {
            return ControlReply::BucketTypeRefused { reasons: props_reasons(&error) };
        }
        AdminError::Create(CreateError::Reserved) if name == "any" => "The name 'any' may not be used for bucket types",
        AdminError::Create(CreateError::Reserved) => "default_type",
        AdminError::Create(CreateError::AlreadyActive) => "already_active",
        AdminError::Type(TypeError::Undefined | TypeError::NotActive) => "not_active",
        AdminError::Type(TypeError::Default) => "no_default_update",
        error => return ControlReply::failed(error),
    };
    ControlReply::BucketTypeRefused { reasons: vec![reason.to_owned()] }
}

/// The properties, sorted by name and printed as Erlang terms.
fn printed(props: &BucketProps) -> Vec<(String, String)> {
    let printed =
        |property: Property| (print::atom(property.name().as_bytes()), print::term(&property.to_term(), usize::MAX));
    props.properties().into_iter().map(printed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a type with these properties. Returns the properties that it shows, or the reasons why it was refused.
    fn created(props: &str) -> Result<Vec<(String, String)>, Vec<String>> {
        let change = change_of(&format!(r#"{{"props":{{{props}}}}}"#)).unwrap();
        BucketProps::created(3, change).map(|props| printed(&props)).map_err(|error| props_reasons(&error))
    }

    #[track_caller]
    fn shows(props: &str, name: &str, value: &str) {
        let shown = created(props).unwrap();
        assert_eq!(shown.iter().find(|(shown, _)| shown == name).map(|(_, value)| &value[..]), Some(value));
    }

    #[test]
    fn values_are_taken_as_riaks_administrators_write_them() {
        shows(r#""allow_mult": "false""#, "allow_mult", "false");
        shows(r#""w": "quorum""#, "w", "quorum");
        shows(r#""w": 2"#, "w", "2");
        shows(r#""datatype": "map""#, "datatype", "map");
        shows(r#""precommit": [{"name": "f"}]"#, "precommit", r#"[{struct,[{<<"name">>,<<"f">>}]}]"#);
        shows(r#""node_confirms": 1"#, "node_confirms", "1");
        shows(r#""sync_on_write": "one""#, "sync_on_write", "one");
        shows(r#""stat_tracked": "True""#, "stat_tracked", "true");
        shows(r#""#, "sync_on_write", "backend");
    }

    #[test]
    fn unknown_properties_are_shown_as_riak_reads_json() {
        for (value, shown) in [
            (r#""green""#, r#"<<"green">>"#),
            ("-5", "-5"),
            ("1.5", "1.5"),
            ("null", "null"),
            (r#"[true, {"b": [], "a": {}}]"#, r#"[true,{struct,[{<<"b">>,[]},{<<"a">>,{struct,[]}}]}]"#),
        ] {
            shows(&format!(r#""colour": {value}"#), "colour", shown);
        }
        shows(r#""A b": 1"#, "'A b'", "1");
    }

    #[test]
    fn refusals_are_riaks_texts() {
        for (props, reason) in [
            (r#""n_val": "x""#, "n_val must be an integer"),
            (r#""allow_mult": "x""#, "allow_mult should be \"true\" or \"false\""),
            (r#""w": "some""#, "w must be an integer or (one|quorum|all)"),
            (r#""node_confirms": -1"#, "node_confirms must be an integer or (one|quorum|all)"),
            (r#""sync_on_write": "x""#, "sync_on_write: not_valid_sync_param"),
            (r#""active": true"#, "Cannot modify active property"),
            (r#""datatype": 5"#, "5 not supported for bucket datatype property"),
            (r#""consistent": "x""#, "<<\"x\">> is not a valid value for consistent. Use \"true\" or \"false\""),
        ] {
            assert_eq!(created(props), Err(vec![reason.to_owned()]));
        }
        let reasons = created(r#""datatype": "hll", "hll_precision": "x""#).unwrap_err();
        assert!(reasons[0].starts_with("<<\"x\">> not supported for Hyperloglog precision"), "{reasons:?}");
        let reasons = created(r#""n_val": "x", "w": 0, "r": "some""#).unwrap_err();
        assert_eq!(reasons.len(), 3);
        assert!(reasons[0].starts_with("w ") && reasons[2].starts_with("n_val "), "{reasons:?}");
    }
}
