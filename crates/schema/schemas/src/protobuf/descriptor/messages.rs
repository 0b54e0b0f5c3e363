//! The messages of `google/protobuf/descriptor.proto`, with Confluent's options. Fields that are not declared here are
//! dropped.

use std::collections::BTreeMap;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct FileDescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(crate) name: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub(crate) package: Option<String>,
    #[prost(string, repeated, tag = "3")]
    pub(crate) dependency: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) message_type: Vec<DescriptorProto>,
    #[prost(message, repeated, tag = "5")]
    pub(crate) enum_type: Vec<EnumDescriptorProto>,
    #[prost(message, repeated, tag = "6")]
    pub(crate) service: Vec<ServiceDescriptorProto>,
    #[prost(message, repeated, tag = "7")]
    pub(crate) extension: Vec<FieldDescriptorProto>,
    #[prost(message, optional, tag = "8")]
    pub(crate) options: Option<FileOptions>,
    #[prost(int32, repeated, packed = "false", tag = "10")]
    pub(crate) public_dependency: Vec<i32>,
    #[prost(int32, repeated, packed = "false", tag = "11")]
    pub(crate) weak_dependency: Vec<i32>,
    #[prost(string, optional, tag = "12")]
    pub(crate) syntax: Option<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct DescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(crate) name: Option<String>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) field: Vec<FieldDescriptorProto>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) nested_type: Vec<DescriptorProto>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) enum_type: Vec<EnumDescriptorProto>,
    #[prost(message, repeated, tag = "5")]
    pub(crate) extension_range: Vec<NumberRange>,
    #[prost(message, repeated, tag = "6")]
    pub(crate) extension: Vec<FieldDescriptorProto>,
    #[prost(message, optional, tag = "7")]
    pub(crate) options: Option<MessageOptions>,
    #[prost(message, repeated, tag = "8")]
    pub(crate) oneof_decl: Vec<OneofDescriptorProto>,
    #[prost(message, repeated, tag = "9")]
    pub(crate) reserved_range: Vec<NumberRange>,
    #[prost(string, repeated, tag = "10")]
    pub(crate) reserved_name: Vec<String>,
}

/// The end is exclusive in messages and inclusive in enums.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct NumberRange {
    #[prost(int32, optional, tag = "1")]
    pub(crate) start: Option<i32>,
    #[prost(int32, optional, tag = "2")]
    pub(crate) end: Option<i32>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct OneofDescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(crate) name: Option<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct FieldDescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(crate) name: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub(crate) extendee: Option<String>,
    #[prost(int32, optional, tag = "3")]
    pub(crate) number: Option<i32>,
    #[prost(int32, optional, tag = "4")]
    pub(crate) label: Option<i32>,
    #[prost(int32, optional, tag = "5")]
    pub(crate) r#type: Option<i32>,
    #[prost(string, optional, tag = "6")]
    pub(crate) type_name: Option<String>,
    #[prost(string, optional, tag = "7")]
    pub(crate) default_value: Option<String>,
    #[prost(message, optional, tag = "8")]
    pub(crate) options: Option<FieldOptions>,
    #[prost(int32, optional, tag = "9")]
    pub(crate) oneof_index: Option<i32>,
    #[prost(string, optional, tag = "10")]
    pub(crate) json_name: Option<String>,
    #[prost(bool, optional, tag = "17")]
    pub(crate) proto3_optional: Option<bool>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EnumDescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(crate) name: Option<String>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) value: Vec<EnumValueDescriptorProto>,
    #[prost(message, optional, tag = "3")]
    pub(crate) options: Option<EnumOptions>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) reserved_range: Vec<NumberRange>,
    #[prost(string, repeated, tag = "5")]
    pub(crate) reserved_name: Vec<String>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EnumValueDescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(crate) name: Option<String>,
    #[prost(int32, optional, tag = "2")]
    pub(crate) number: Option<i32>,
    #[prost(message, optional, tag = "3")]
    pub(crate) options: Option<EnumValueOptions>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ServiceDescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(crate) name: Option<String>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) method: Vec<MethodDescriptorProto>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct MethodDescriptorProto {
    #[prost(string, optional, tag = "1")]
    pub(crate) name: Option<String>,
    #[prost(string, optional, tag = "2")]
    pub(crate) input_type: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub(crate) output_type: Option<String>,
    #[prost(bool, optional, tag = "5")]
    pub(crate) client_streaming: Option<bool>,
    #[prost(bool, optional, tag = "6")]
    pub(crate) server_streaming: Option<bool>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct FileOptions {
    #[prost(string, optional, tag = "1")]
    pub(crate) java_package: Option<String>,
    #[prost(string, optional, tag = "8")]
    pub(crate) java_outer_classname: Option<String>,
    #[prost(bool, optional, tag = "10")]
    pub(crate) java_multiple_files: Option<bool>,
    #[prost(bool, optional, tag = "27")]
    pub(crate) java_string_check_utf8: Option<bool>,
    #[prost(int32, optional, tag = "9")]
    pub(crate) optimize_for: Option<i32>,
    #[prost(string, optional, tag = "11")]
    pub(crate) go_package: Option<String>,
    #[prost(bool, optional, tag = "23")]
    pub(crate) deprecated: Option<bool>,
    #[prost(bool, optional, tag = "31")]
    pub(crate) cc_enable_arenas: Option<bool>,
    #[prost(string, optional, tag = "36")]
    pub(crate) objc_class_prefix: Option<String>,
    #[prost(string, optional, tag = "37")]
    pub(crate) csharp_namespace: Option<String>,
    #[prost(string, optional, tag = "39")]
    pub(crate) swift_prefix: Option<String>,
    #[prost(string, optional, tag = "40")]
    pub(crate) php_class_prefix: Option<String>,
    #[prost(string, optional, tag = "41")]
    pub(crate) php_namespace: Option<String>,
    #[prost(string, optional, tag = "44")]
    pub(crate) php_metadata_namespace: Option<String>,
    #[prost(string, optional, tag = "45")]
    pub(crate) ruby_package: Option<String>,
    #[prost(message, optional, tag = "1088")]
    pub(crate) meta: Option<Meta>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct MessageOptions {
    #[prost(bool, optional, tag = "2")]
    pub(crate) no_standard_descriptor_accessor: Option<bool>,
    #[prost(bool, optional, tag = "3")]
    pub(crate) deprecated: Option<bool>,
    #[prost(bool, optional, tag = "7")]
    pub(crate) map_entry: Option<bool>,
    #[prost(message, optional, tag = "1088")]
    pub(crate) meta: Option<Meta>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct FieldOptions {
    #[prost(int32, optional, tag = "1")]
    pub(crate) ctype: Option<i32>,
    #[prost(bool, optional, tag = "2")]
    pub(crate) packed: Option<bool>,
    #[prost(int32, optional, tag = "6")]
    pub(crate) jstype: Option<i32>,
    #[prost(bool, optional, tag = "3")]
    pub(crate) deprecated: Option<bool>,
    #[prost(message, optional, tag = "1088")]
    pub(crate) meta: Option<Meta>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EnumOptions {
    #[prost(bool, optional, tag = "2")]
    pub(crate) allow_alias: Option<bool>,
    #[prost(bool, optional, tag = "3")]
    pub(crate) deprecated: Option<bool>,
    #[prost(message, optional, tag = "1088")]
    pub(crate) meta: Option<Meta>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EnumValueOptions {
    #[prost(bool, optional, tag = "1")]
    pub(crate) deprecated: Option<bool>,
    #[prost(message, optional, tag = "1088")]
    pub(crate) meta: Option<Meta>,
}

/// Confluent's option for documentation, parameters and tags.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Meta {
    #[prost(string, tag = "1")]
    pub(crate) doc: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub(crate) params: BTreeMap<String, String>,
    #[prost(string, repeated, tag = "3")]
    pub(crate) tags: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) rules: Vec<MetaRule>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct MetaRule {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(string, tag = "2")]
    pub(crate) doc: String,
    #[prost(string, tag = "3")]
    pub(crate) expr: String,
    #[prost(string, tag = "4")]
    pub(crate) sql: String,
}

/// Scalar types by their numbers.
pub(crate) const TYPES: [(i32, &str); 15] = [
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
pub(crate) const TYPE_MESSAGE: i32 = 11;
pub(crate) const TYPE_ENUM: i32 = 14;

pub(crate) const LABEL_OPTIONAL: i32 = 1;
pub(crate) const LABEL_REQUIRED: i32 = 2;
pub(crate) const LABEL_REPEATED: i32 = 3;

/// Constants of options that are enums, by their numbers.
pub(crate) const OPTIMIZE_FOR: [&str; 4] = ["", "SPEED", "CODE_SIZE", "LITE_RUNTIME"];
pub(crate) const CTYPE: [&str; 3] = ["STRING", "CORD", "STRING_PIECE"];
pub(crate) const JSTYPE: [&str; 3] = ["JS_NORMAL", "JS_STRING", "JS_NUMBER"];
