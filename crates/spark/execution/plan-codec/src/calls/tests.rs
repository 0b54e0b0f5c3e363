//! Round trips of the calls that the golden corpus lacks: Avro, Protobuf, framed JSON and Python functions.

use std::net::TcpListener;

use andiron_functions::scalar::bound::KernelSpec;
use andiron_plan::spec::{DataType as SparkType, PythonUdf};
use andiron_python::{Mode, PythonSpec};
use andiron_values::Options;
use andiron_values::datetime::Zone;
use arrow::datatypes::Field;
use datafusion_expr::col;
use serde_json::json;

use super::*;

const AVRO: &str = r#"{"type":"record","name":"r","fields":[{"name":"x","type":"int"},{"name":"y","type":"int"}]}"#;

/// The descriptor set of `message M { optional int32 x = 1; }`.
const DESCRIPTOR: &[u8] = b"\x0a\x13\x0a\x01a\x22\x0e\x0a\x01M\x12\x09\x0a\x01x\x18\x01\x20\x01\x28\x05";

fn codec() -> CallCodec {
    CallCodec::new(Arc::default(), UserCode::default())
}

fn bound(spec: KernelSpec) -> BoundCall {
    BoundCall::new(spec, &RegistryClients::default(), &UserCode::default()).unwrap()
}

fn assert_round_trip(call: BoundCall) {
    let expr = call.into_expr(vec![col("value")]);
    assert_eq!(codec().decode_expr(&codec().encode_expr(&expr).unwrap()).unwrap(), expr);
}

fn integers(names: &[&str]) -> DataType {
    DataType::Struct(names.iter().map(|name| Field::new(*name, DataType::Int32, false)).collect())
}

/// A registry that never responds, and the options that name it.
fn silent_registry() -> (TcpListener, Options) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, Options::new([("schema.registry.url", url.as_str()), ("schema.registry.subject", "s")]))
}

#[test]
fn bound_calls_are_rebuilt_from_their_arguments() {
    let (_registry, framed) = silent_registry();
    let (schema, message, descriptor) = (AVRO.to_owned(), "M".to_owned(), Some(DESCRIPTOR.to_vec()));
    let options = Options::default;
    let udf = PythonUdf {
        name: "f".to_owned(),
        deterministic: false,
        arguments: Vec::new(),
        output_type: Some(SparkType::Long),
        eval_type: 100,
        command: vec![0x80, 0, 0xff].into(),
        python_version: "3.11".to_owned(),
        additional_includes: Vec::new(),
        is_distinct: false,
    };

    let specs = [
        KernelSpec::FromAvro { schema: schema.clone(), options: options() },
        KernelSpec::ToAvro { schema, options: options(), values: integers(&["x", "y"]), nullable: false },
        KernelSpec::FromProtobuf { message: message.clone(), descriptor: descriptor.clone(), options: options() },
        KernelSpec::ToProtobuf { message, descriptor, options: options(), values: integers(&["x"]) },
        KernelSpec::FromFramedJson {
            schema: "x INT".to_owned(),
            options: framed.clone(),
            times: Zone::UTC.into(),
            corrupt_record_column: None,
        },
        KernelSpec::ToFramedJson { options: framed, values: integers(&["x"]) },
        KernelSpec::Python(PythonSpec::new(&udf, Mode::Scalar, &[], &Default::default()).unwrap()),
    ];
    specs.into_iter().map(bound).for_each(assert_round_trip);
}

#[test]
fn pruned_fields_stay_pruned() {
    let call = bound(KernelSpec::FromAvro { schema: AVRO.to_owned(), options: Options::default() });
    assert_round_trip(call.with_fields(&|name| name == "y").unwrap());
}

#[test]
fn a_rebuilt_call_keeps_the_version_that_was_the_latest() {
    let (_registry, options) = silent_registry();
    let spec = KernelSpec::FromAvro { schema: String::new(), options };
    let version = json!({"subject": "s", "version": 1, "id": 7, "schema": AVRO});
    let binding = serde_json::from_value(json!({"spec": spec, "latest_version": version})).unwrap();

    assert_round_trip(codec().bind(binding, &integers(&["x", "y"])).unwrap());
}

#[test]
fn unknown_functions_are_errors() {
    assert!(codec().try_decode_udf("nothing", b"").is_err());
    assert!(codec().try_decode_udf("upper", b"{").is_err());
    assert!(codec().try_decode_udaf("nothing", br#"{"Statistic":"nothing"}"#).is_err());
}
