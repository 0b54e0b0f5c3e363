//! The files that every schema may import without a reference: Google's and Confluent's own types.

pub(super) struct KnownFile {
    pub(super) path: &'static str,
    pub(super) package: &'static str,
    pub(super) messages: &'static [&'static str],
    pub(super) enums: &'static [&'static str],
}

const fn file(
    path: &'static str,
    package: &'static str,
    messages: &'static [&'static str],
    enums: &'static [&'static str],
) -> KnownFile {
    KnownFile { path, package, messages, enums }
}

const PROTOBUF: &str = "google.protobuf";
const TYPE: &str = "google.type";

pub(super) const FILES: [KnownFile; 30] = [
    file("google/protobuf/any.proto", PROTOBUF, &["Any"], &[]),
    file("google/protobuf/api.proto", PROTOBUF, &["Api", "Method", "Mixin"], &[]),
    file(
        "google/protobuf/descriptor.proto",
        PROTOBUF,
        &[
            "FileDescriptorSet",
            "FileDescriptorProto",
            "DescriptorProto",
            "DescriptorProto.ExtensionRange",
            "DescriptorProto.ReservedRange",
            "ExtensionRangeOptions",
            "ExtensionRangeOptions.Declaration",
            "FieldDescriptorProto",
            "OneofDescriptorProto",
            "EnumDescriptorProto",
            "EnumDescriptorProto.EnumReservedRange",
            "EnumValueDescriptorProto",
            "ServiceDescriptorProto",
            "MethodDescriptorProto",
            "FileOptions",
            "MessageOptions",
            "FieldOptions",
            "OneofOptions",
            "EnumOptions",
            "EnumValueOptions",
            "ServiceOptions",
            "MethodOptions",
            "UninterpretedOption",
            "UninterpretedOption.NamePart",
            "FeatureSet",
            "FeatureSetDefaults",
            "SourceCodeInfo",
            "SourceCodeInfo.Location",
            "GeneratedCodeInfo",
            "GeneratedCodeInfo.Annotation",
        ],
        &[
            "Edition",
            "FieldDescriptorProto.Type",
            "FieldDescriptorProto.Label",
            "FileOptions.OptimizeMode",
            "FieldOptions.CType",
            "FieldOptions.JSType",
            "MethodOptions.IdempotencyLevel",
        ],
    ),
    file("google/protobuf/duration.proto", PROTOBUF, &["Duration"], &[]),
    file("google/protobuf/empty.proto", PROTOBUF, &["Empty"], &[]),
    file("google/protobuf/field_mask.proto", PROTOBUF, &["FieldMask"], &[]),
    file("google/protobuf/source_context.proto", PROTOBUF, &["SourceContext"], &[]),
    file("google/protobuf/struct.proto", PROTOBUF, &["Struct", "Value", "ListValue"], &["NullValue"]),
    file("google/protobuf/timestamp.proto", PROTOBUF, &["Timestamp"], &[]),
    file(
        "google/protobuf/type.proto",
        PROTOBUF,
        &["Type", "Field", "Enum", "EnumValue", "Option"],
        &["Syntax", "Field.Kind", "Field.Cardinality"],
    ),
    file(
        "google/protobuf/wrappers.proto",
        PROTOBUF,
        &[
            "DoubleValue",
            "FloatValue",
            "Int64Value",
            "UInt64Value",
            "Int32Value",
            "UInt32Value",
            "BoolValue",
            "StringValue",
            "BytesValue",
        ],
        &[],
    ),
    file("google/type/calendar_period.proto", TYPE, &[], &["CalendarPeriod"]),
    file("google/type/color.proto", TYPE, &["Color"], &[]),
    file("google/type/date.proto", TYPE, &["Date"], &[]),
    file("google/type/datetime.proto", TYPE, &["DateTime", "TimeZone"], &[]),
    file("google/type/dayofweek.proto", TYPE, &[], &["DayOfWeek"]),
    file("google/type/decimal.proto", TYPE, &["Decimal"], &[]),
    file("google/type/expr.proto", TYPE, &["Expr"], &[]),
    file("google/type/fraction.proto", TYPE, &["Fraction"], &[]),
    file("google/type/interval.proto", TYPE, &["Interval"], &[]),
    file("google/type/latlng.proto", TYPE, &["LatLng"], &[]),
    file("google/type/money.proto", TYPE, &["Money"], &[]),
    file("google/type/month.proto", TYPE, &[], &["Month"]),
    file("google/type/phone_number.proto", TYPE, &["PhoneNumber", "PhoneNumber.ShortCode"], &[]),
    file("google/type/postal_address.proto", TYPE, &["PostalAddress"], &[]),
    file("google/type/quaternion.proto", TYPE, &["Quaternion"], &[]),
    file("google/type/timeofday.proto", TYPE, &["TimeOfDay"], &[]),
    file("confluent/meta.proto", "confluent", &["Meta", "Rule"], &[]),
    file("confluent/type/decimal.proto", "confluent.type", &["Decimal"], &[]),
    file("confluent/type/variant.proto", "confluent.type", &["Variant"], &[]),
];

/// Options that Confluent's clients read, which need no import.
pub(super) const EXTENSIONS: [&str; 5] = [
    "confluent.file_meta",
    "confluent.message_meta",
    "confluent.field_meta",
    "confluent.enum_meta",
    "confluent.enum_value_meta",
];
