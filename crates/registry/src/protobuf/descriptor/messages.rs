//! The messages of `google/protobuf/descriptor.proto` with the options that Confluent adds. What is not read here is not kept.

use std::collections::BTreeMap;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct FileDescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(super) name: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub(super) package: Option<String>,
    #[prost(string, repeated, tag = "3")]
    pub(super) dependency: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    pub(super) message_type: Vec<DescriptorProto>,
    #[prost(message, repeated, tag = "5")]
    pub(super) enum_type: Vec<EnumDescriptorProto>,
    #[prost(message, repeated, tag = "6")]
    pub(super) service: Vec<ServiceDescriptorProto>,
    #[prost(message, repeated, tag = "7")]
    pub(super) extension: Vec<FieldDescriptorProto>,
    #[prost(message, optional, tag = "8")]
    pub(super) options: Option<FileOptions>,
    #[prost(int32, repeated, packed = "false", tag = "10")]
    pub(super) public_dependency: Vec<i32>,
    #[prost(int32, repeated, packed = "false", tag = "11")]
    pub(super) weak_dependency: Vec<i32>,
    #[prost(string, optional, tag = "12")]
    pub(super) syntax: Option<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct DescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(super) name: Option<String>,
    #[prost(message, repeated, tag = "2")]
    pub(super) field: Vec<FieldDescriptorProto>,
    #[prost(message, repeated, tag = "3")]
    pub(super) nested_type: Vec<DescriptorProto>,
    #[prost(message, repeated, tag = "4")]
    pub(super) enum_type: Vec<EnumDescriptorProto>,
    #[prost(message, repeated, tag = "5")]
    pub(super) extension_range: Vec<NumberRange>,
    #[prost(message, repeated, tag = "6")]
    pub(super) extension: Vec<FieldDescriptorProto>,
    #[prost(message, optional, tag = "7")]
    pub(super) options: Option<MessageOptions>,
    #[prost(message, repeated, tag = "8")]
    pub(super) oneof_decl: Vec<OneofDescriptorProto>,
    #[prost(message, repeated, tag = "9")]
    pub(super) reserved_range: Vec<NumberRange>,
    #[prost(string, repeated, tag = "10")]
    pub(super) reserved_name: Vec<String>,
}

/// The end is left out in messages, and included in enums.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct NumberRange {
    #[prost(int32, optional, tag = "1")]
    pub(super) start: Option<i32>,
    #[prost(int32, optional, tag = "2")]
    pub(super) end: Option<i32>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct OneofDescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(super) name: Option<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct FieldDescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(super) name: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub(super) extendee: Option<String>,
    #[prost(int32, optional, tag = "3")]
    pub(super) number: Option<i32>,
    #[prost(int32, optional, tag = "4")]
    pub(super) label: Option<i32>,
    #[prost(int32, optional, tag = "5")]
    pub(super) r#type: Option<i32>,
    #[prost(string, optional, tag = "6")]
    pub(super) type_name: Option<String>,
    #[prost(string, optional, tag = "7")]
    pub(super) default_value: Option<String>,
    #[prost(message, optional, tag = "8")]
    pub(super) options: Option<FieldOptions>,
    #[prost(int32, optional, tag = "9")]
    pub(super) oneof_index: Option<i32>,
    #[prost(string, optional, tag = "10")]
    pub(super) json_name: Option<String>,
    #[prost(bool, optional, tag = "17")]
    pub(super) proto3_optional: Option<bool>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct EnumDescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(super) name: Option<String>,
    #[prost(message, repeated, tag = "2")]
    pub(super) value: Vec<EnumValueDescriptorProto>,
    #[prost(message, optional, tag = "3")]
    pub(super) options: Option<EnumOptions>,
    #[prost(message, repeated, tag = "4")]
    pub(super) reserved_range: Vec<NumberRange>,
    #[prost(string, repeated, tag = "5")]
    pub(super) reserved_name: Vec<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct EnumValueDescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(super) name: Option<String>,
    #[prost(int32, optional, tag = "2")]
    pub(super) number: Option<i32>,
    #[prost(message, optional, tag = "3")]
    pub(super) options: Option<EnumValueOptions>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ServiceDescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(super) name: Option<String>,
    #[prost(message, repeated, tag = "2")]
    pub(super) method: Vec<MethodDescriptorProto>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct MethodDescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(super) name: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub(super) input_type: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub(super) output_type: Option<String>,
    #[prost(bool, optional, tag = "5")]
    pub(super) client_streaming: Option<bool>,
    #[prost(bool, optional, tag = "6")]
    pub(super) server_streaming: Option<bool>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct FileOptions {
    #[prost(string, optional, tag = "1")]
    pub(super) java_package: Option<String>,
    #[prost(string, optional, tag = "8")]
    pub(super) java_outer_classname: Option<String>,
    #[prost(bool, optional, tag = "10")]
    pub(super) java_multiple_files: Option<bool>,
    #[prost(bool, optional, tag = "27")]
    pub(super) java_string_check_utf8: Option<bool>,
    #[prost(int32, optional, tag = "9")]
    pub(super) optimize_for: Option<i32>,
    #[prost(string, optional, tag = "11")]
    pub(super) go_package: Option<String>,
    #[prost(bool, optional, tag = "23")]
    pub(super) deprecated: Option<bool>,
    #[prost(bool, optional, tag = "31")]
    pub(super) cc_enable_arenas: Option<bool>,
    #[prost(string, optional, tag = "36")]
    pub(super) objc_class_prefix: Option<String>,
    #[prost(string, optional, tag = "37")]
    pub(super) csharp_namespace: Option<String>,
    #[prost(string, optional, tag = "39")]
    pub(super) swift_prefix: Option<String>,
    #[prost(string, optional, tag = "40")]
    pub(super) php_class_prefix: Option<String>,
    #[prost(string, optional, tag = "41")]
    pub(super) php_namespace: Option<String>,
    #[prost(string, optional, tag = "44")]
    pub(super) php_metadata_namespace: Option<String>,
    #[prost(string, optional, tag = "45")]
    pub(super) ruby_package: Option<String>,
    #[prost(message, optional, tag = "1088")]
    pub(super) meta: Option<Meta>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct MessageOptions {
    #[prost(bool, optional, tag = "2")]
    pub(super) no_standard_descriptor_accessor: Option<bool>,
    #[prost(bool, optional, tag = "3")]
    pub(super) deprecated: Option<bool>,
    #[prost(bool, optional, tag = "7")]
    pub(super) map_entry: Option<bool>,
    #[prost(message, optional, tag = "1088")]
    pub(super) meta: Option<Meta>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct FieldOptions {
    #[prost(int32, optional, tag = "1")]
    pub(super) ctype: Option<i32>,
    #[prost(bool, optional, tag = "2")]
    pub(super) packed: Option<bool>,
    #[prost(int32, optional, tag = "6")]
    pub(super) jstype: Option<i32>,
    #[prost(bool, optional, tag = "3")]
    pub(super) deprecated: Option<bool>,
    #[prost(message, optional, tag = "1088")]
    pub(super) meta: Option<Meta>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct EnumOptions {
    #[prost(bool, optional, tag = "2")]
    pub(super) allow_alias: Option<bool>,
    #[prost(bool, optional, tag = "3")]
    pub(super) deprecated: Option<bool>,
    #[prost(message, optional, tag = "1088")]
    pub(super) meta: Option<Meta>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct EnumValueOptions {
    #[prost(bool, optional, tag = "1")]
    pub(super) deprecated: Option<bool>,
    #[prost(message, optional, tag = "1088")]
    pub(super) meta: Option<Meta>,
}

/// Confluent's option for documentation, parameters and tags.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Meta {
    #[prost(string, tag = "1")]
    pub(super) doc: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub(super) params: BTreeMap<String, String>,
    #[prost(string, repeated, tag = "3")]
    pub(super) tags: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    pub(super) rules: Vec<MetaRule>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct MetaRule {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) doc: String,
    #[prost(string, tag = "3")]
    pub(super) expr: String,
    #[prost(string, tag = "4")]
    pub(super) sql: String,
}

/// Scalar types by their numbers.
pub(super) const TYPES: [(i32, &str); 15] = [
    (1, "double"),
    (2, "float"),
    (3, "int64"),
    (4, "uint64"),
    (5, "int32"),
    (6, "fixed64"),
    (7, "fixed32"),
    (8, "bool"),
    (9, "string"),
    (12, "bytes"),
    (13, "uint32"),
    (15, "sfixed32"),
    (16, "sfixed64"),
    (17, "sint32"),
    (18, "sint64"),
];
pub(super) const TYPE_MESSAGE: i32 = 11;
pub(super) const TYPE_ENUM: i32 = 14;

pub(super) const LABEL_OPTIONAL: i32 = 1;
pub(super) const LABEL_REQUIRED: i32 = 2;
pub(super) const LABEL_REPEATED: i32 = 3;

/// Constants of options that are enums, by their numbers.
pub(super) const OPTIMIZE_FOR: [&str; 4] = ["", "SPEED", "CODE_SIZE", "LITE_RUNTIME"];
pub(super) const CTYPE: [&str; 3] = ["STRING", "CORD", "STRING_PIECE"];
pub(super) const JSTYPE: [&str; 3] = ["JS_NORMAL", "JS_STRING", "JS_NUMBER"];
