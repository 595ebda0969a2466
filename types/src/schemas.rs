//! OpenAPI schemas of the values whose JSON differs from their fields.

use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{AdditionalProperties, ArrayBuilder, ObjectBuilder, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

use super::{
    Cause, ChannelSet, ClusterId, ConsumeSet, Name, PropertyValue, ProxySet, Qos, QosKey,
    Subscription, TypePattern, limits,
};

macro_rules! schemas {
    ($($name:ident => $schema:expr;)*) => {$(
        impl PartialSchema for $name {
            fn schema() -> RefOr<Schema> {
                $schema.into()
            }
        }

        impl ToSchema for $name {}
    )*};
}

schemas! {
    Name => text("A name: letters, digits, `.`, `_` and `-`. One channel is `@system`.")
        .pattern(Some("^([A-Za-z0-9_][A-Za-z0-9._-]*|@system)$"))
        .max_length(Some(limits::NAME_BYTES_MAX + limits::DEAD_LETTER_SUFFIX.len()));
    ClusterId => text("The id of a cluster: 16 hex digits.");
    QosKey => text("The name of a QoS property, such as `ack_wait`.");
    TypePattern => text("Event types: `domain::type` or `type`, in which `*` is any text.")
        .min_length(Some(1));
    Subscription => ArrayBuilder::new()
        .items(TypePattern::schema())
        .description(Some("Patterns of event types. An empty list matches every type."));
    ChannelSet => ArrayBuilder::new()
        .items(text("A channel's name, in which `*` is any text.")
            .pattern(Some("^[A-Za-z0-9_*][A-Za-z0-9._*-]*$")))
        .description(Some("Patterns of channels. An empty list matches no channel."));
    ProxySet => ArrayBuilder::new()
        .items(text("`CHANNEL/PROXY`, in which `*` is any text.")
            .pattern(Some("^([A-Za-z0-9_*][A-Za-z0-9._*-]*|@system)/[A-Za-z0-9_*][A-Za-z0-9._*-]*$")))
        .description(Some("Patterns of proxies. An empty list matches no proxy."));
    ConsumeSet => ArrayBuilder::new()
        .items(text("`CHANNEL` or `CHANNEL/PROXY`, in which `*` is any text.")
            .pattern(Some("^([A-Za-z0-9_*][A-Za-z0-9._*-]*|@system)(/[A-Za-z0-9_*][A-Za-z0-9._*-]*)?$")))
        .description(Some("Patterns of channels and proxies. Those of proxies count as given in `consume_proxies`."));
    Qos => ObjectBuilder::new()
        .additional_properties(Some(AdditionalProperties::RefOr(PropertyValue::schema())))
        .description(Some("The QoS properties that are set at one level, by name."));
    // One object and an open `kind`, so that a generated client can read the kinds of later releases.
    Cause => ObjectBuilder::new()
        .property("kind", text("A stable name of the cause, such as `quota`. It decides which other fields are present."))
        .required("kind")
        .property("name", text("The quota, channel, user, schedule, proxy or pool concerned."))
        .property("resource", text("With `quota`: what is used up, such as `bytes`."))
        .property("max", count("With `quota`: the limit."))
        .property("behind", count("With `index_building`: how many events the index lacks."))
        .property("seq", count("With `id_conflict`: the stored event that has the id."))
        .property("host", text("With `webhook_not_allowed`: the entry that `webhook_allow` lacks."))
        .description(Some("More about the reason for an error, where its code has several."));
}

fn count(description: &str) -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::Integer).minimum(Some(0)).description(Some(description))
}

fn text(description: &str) -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::String).description(Some(description))
}
