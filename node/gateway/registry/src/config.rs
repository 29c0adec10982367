//! `/config` and `/mode`: the settings of a subject, a context, or the registry.

use kontiki_broker::Code;
use kontiki_broker::schemas::contract::{self, GROUP_SETTING, OBJECT_SETTINGS};
use kontiki_broker::schemas::{Compatibility, ConfigChange, Configs, Mode};
use serde_json::{Map, Value, json};

use crate::call::Call;
use crate::context;
use crate::error::{ApiError, Result};

const SUPPORTED: &str = "compatibility, normalize, the string compatibilityGroup, and the objects \
                         defaultMetadata, overrideMetadata, defaultRuleSet and overrideRuleSet";

pub(crate) async fn get(call: &Call, subject: &str) -> Result {
    let mut configs = call.session.schema_config(subject).await?;
    if !has_config(subject, &configs) {
        if !call.query.flag("defaultToGlobal") {
            return Err(not_configured(40408, subject, "compatibility").into());
        }
        match call.session.schema_config(context::of(subject)).await {
            // The subject's own result has the inherited level, without the context's contracts.
            Err(error) if error.code == Code::NOT_PERMITTED => {}
            inherited => configs = inherited?,
        }
    }
    Ok(config_json(&configs))
}

/// Changes the settings that the body names, and returns them.
pub(crate) async fn set(call: &Call, subject: &str) -> Result {
    let members: Map<String, Value> = call.json()?;
    let (mut change, mut changed) = (ConfigChange::default(), json!({}));
    for (name, value) in &members {
        match (name.as_str(), value) {
            // The second name is that of responses, which clients may send back.
            ("compatibility" | "compatibilityLevel", value) if !value.is_null() => {
                let level = compatibility(value)?;
                changed["compatibility"] = level.name().into();
                change.compatibility = Some(Some(level));
            }
            ("normalize", Value::Bool(normalize)) => {
                changed["normalize"] = value.clone();
                change.normalize = Some(Some(*normalize));
            }
            (GROUP_SETTING, Value::String(_) | Value::Null) => {
                change.contract.insert(name.clone(), value.clone());
            }
            (_, Value::Object(_) | Value::Null) if OBJECT_SETTINGS.contains(&name.as_str()) => {
                change.contract.insert(name.clone(), value.clone());
            }
            // Clients send these values for settings that they leave unset or off.
            (_, Value::Null) | ("validateFields" | "validateRules", Value::Bool(false)) => {}
            ("normalize", _) => {
                return Err(ApiError::new(422, "normalize must be true or false").into());
            }
            _ => return Err(unsupported(name, SUPPORTED).into()),
        }
    }
    for (name, value) in change.contract.iter().filter(|(_, value)| !value.is_null()) {
        changed[name] = value.clone();
    }
    call.session.alter_schema_config(subject, change).await?;
    Ok(changed.to_string())
}

/// Resets the settings, and returns the previous ones.
pub(crate) async fn reset(call: &Call, subject: &str) -> Result {
    let previous = call.session.schema_config(subject).await?;
    if !has_config(subject, &previous) {
        return Err(ApiError::subject_not_found(subject).into());
    }
    let names = OBJECT_SETTINGS.into_iter().chain([GROUP_SETTING]);
    let change = ConfigChange {
        compatibility: Some(None),
        normalize: Some(None),
        contract: names.map(|name| (name.to_owned(), Value::Null)).collect(),
        ..ConfigChange::default()
    };
    call.session.alter_schema_config(subject, change).await?;
    Ok(config_json(&previous))
}

pub(crate) async fn get_mode(call: &Call, subject: &str) -> Result {
    let configs = call.session.schema_config(subject).await?;
    if !has_mode(subject, &configs) && !call.query.flag("defaultToGlobal") {
        return Err(not_configured(40409, subject, "mode").into());
    }
    Ok(mode_json(configs.mode))
}

pub(crate) async fn set_mode(call: &Call, subject: &str) -> Result {
    let mut members: Map<String, Value> = call.json()?;
    let mode = members.remove("mode").and_then(|mode| Mode::from_name(mode.as_str()?));
    if let Some((name, _)) = members.iter().find(|(_, value)| !value.is_null()) {
        return Err(unsupported(name, "mode").into());
    }
    let mode = mode.ok_or_else(|| {
        let valid = "READWRITE, READONLY, READONLY_OVERRIDE and IMPORT";
        ApiError::new(42204, format!("Invalid mode. Valid values are {valid}"))
    })?;
    let force = call.query.flag("force");
    let change = ConfigChange { mode: Some(Some(mode)), force, ..ConfigChange::default() };
    call.session.alter_schema_config(subject, change).await?;
    Ok(mode_json(mode))
}

/// Resets the mode, and returns the previous one.
pub(crate) async fn reset_mode(call: &Call, subject: &str) -> Result {
    let previous = call.session.schema_config(subject).await?;
    if !has_mode(subject, &previous) {
        return Err(ApiError::subject_not_found(subject).into());
    }
    let change = ConfigChange { mode: Some(None), ..ConfigChange::default() };
    call.session.alter_schema_config(subject, change).await?;
    Ok(mode_json(previous.mode))
}

fn has_config(subject: &str, configs: &Configs) -> bool {
    subject.is_empty() || configs.own.has_settings()
}

fn has_mode(subject: &str, configs: &Configs) -> bool {
    subject.is_empty() || configs.own.mode.is_some()
}

fn config_json(configs: &Configs) -> String {
    let mut object = Value::Object(contract::settings(&configs.own));
    object["compatibilityLevel"] = configs.compatibility.name().into();
    if configs.normalize || configs.own.normalize.is_some() {
        object["normalize"] = configs.normalize.into();
    }
    object.to_string()
}

fn mode_json(mode: Mode) -> String {
    json!({ "mode": mode.name() }).to_string()
}

fn compatibility(value: &Value) -> Result<Compatibility, ApiError> {
    value.as_str().and_then(Compatibility::from_name).ok_or_else(|| {
        let valid = "none, backward, forward, full, backward_transitive, forward_transitive, and \
                     full_transitive";
        ApiError::new(42203, format!("Invalid compatibility level. Valid values are {valid}"))
    })
}

fn not_configured(code: u16, subject: &str, setting: &str) -> ApiError {
    let message = format!("Subject '{subject}' does not have subject-level {setting} configured");
    ApiError::new(code, message)
}

fn unsupported(name: &str, supported: &str) -> ApiError {
    ApiError::not_permitted(format!("the setting {name:?} is not supported: set only {supported}"))
}
