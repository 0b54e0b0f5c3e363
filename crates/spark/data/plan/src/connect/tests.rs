//! Tests of the plans that Spark Connect messages are lowered to.

use proto::{
    expression::{ExprType, literal::LiteralType},
    relation::RelType,
};

use super::*;
use crate::spec::{DataType, JoinCriteria, Literal, RelationNode, Trigger};

fn rel(rel_type: RelType) -> proto::Relation {
    proto::Relation { common: None, rel_type: Some(rel_type) }
}

fn expr(expr_type: ExprType) -> proto::Expression {
    proto::Expression { common: None, expr_type: Some(expr_type) }
}

fn column(name: &str) -> proto::Expression {
    expr(ExprType::UnresolvedAttribute(proto::expression::UnresolvedAttribute {
        unparsed_identifier: name.to_owned(),
        plan_id: Some(3),
        is_metadata_column: None,
    }))
}

fn literal(literal_type: LiteralType) -> proto::Expression {
    expr(ExprType::Literal(proto::expression::Literal { data_type: None, literal_type: Some(literal_type) }))
}

fn function(name: &str, arguments: Vec<proto::Expression>) -> proto::Expression {
    expr(ExprType::UnresolvedFunction(proto::expression::UnresolvedFunction {
        function_name: name.to_owned(),
        arguments,
        ..Default::default()
    }))
}

fn range() -> proto::Relation {
    rel(RelType::Range(proto::Range { start: None, end: 5, step: 1, num_partitions: None }))
}

#[test]
fn a_streaming_read_keeps_its_options() {
    let message = rel(RelType::Read(proto::Read {
        is_streaming: true,
        read_type: Some(proto::read::ReadType::DataSource(proto::read::DataSource {
            format: Some("kafka".to_owned()),
            schema: Some(String::new()),
            options: [("subscribe", "t"), ("kafka.bootstrap.servers", "h:1")]
                .map(|(k, v)| (k.to_owned(), v.to_owned()))
                .into(),
            ..Default::default()
        })),
    }));
    let RelationNode::ReadSource(read) = relation(&message).unwrap().node else { panic!() };
    assert!(read.is_streaming && read.schema.is_none());
    assert!(read.options.contains(&("subscribe".to_owned(), "t".to_owned())));
}

#[test]
fn columns_keep_their_plan_id_and_when_becomes_case() {
    let when =
        function("when", vec![column("a.b"), literal(LiteralType::Integer(1)), literal(LiteralType::Integer(2))]);
    let Expr::Case { branches, otherwise, .. } = expression(&when).unwrap() else { panic!() };
    assert_eq!(
        branches[0].0,
        Expr::Attribute { name: vec!["a".to_owned(), "b".to_owned()], plan_id: Some(3), is_metadata: false }
    );
    assert_eq!(otherwise.as_deref(), Some(&Expr::Literal(Literal::Integer(2))));
}

#[test]
fn current_and_deprecated_literals_are_lowered() {
    #[allow(deprecated)]
    let old = LiteralType::Array(proto::expression::literal::Array {
        element_type: Some(data_type_to_proto(&DataType::Long)),
        elements: vec![],
    });
    for (literal_type, expected) in [
        (old, Literal::Array { element_type: DataType::Long, elements: vec![] }),
        (LiteralType::Date(3), Literal::Date(3)),
        (
            LiteralType::Decimal(proto::expression::literal::Decimal {
                value: "12.5".to_owned(),
                precision: Some(10),
                scale: Some(2),
            }),
            Literal::Decimal { unscaled: 1250, precision: 10, scale: 2 },
        ),
        (LiteralType::Null(data_type_to_proto(&DataType::String)), Literal::Null(DataType::String)),
        (LiteralType::Byte(-128), Literal::Byte(-128)),
    ] {
        assert_eq!(expression(&literal(literal_type)).unwrap(), Expr::Literal(expected));
    }
    assert!(expression(&literal(LiteralType::Byte(128))).is_err());
    assert!(expression(&proto::Expression::default()).is_err());
}

#[test]
fn a_join_using_columns_may_have_sql_as_an_input() {
    let message = rel(RelType::Join(Box::new(proto::Join {
        left: Some(Box::new(range())),
        right: Some(Box::new(rel(RelType::Sql(proto::Sql {
            query: "select 1 as id".to_owned(),
            ..Default::default()
        })))),
        join_type: proto::join::JoinType::Inner.into(),
        using_columns: vec!["id".to_owned()],
        ..Default::default()
    })));
    let RelationNode::Join(join) = relation(&message).unwrap().node else { panic!() };
    assert_eq!(join.criteria, JoinCriteria::Using(vec!["id".to_owned()]));
    assert!(matches!(join.right.node, RelationNode::Project { .. }));
}

#[test]
fn a_foreach_batch_function_needs_no_output_type() {
    let start = proto::WriteStreamOperationStart {
        input: Some(range()),
        trigger: Some(proto::write_stream_operation_start::Trigger::AvailableNow(true)),
        foreach_batch: Some(proto::StreamingForeachFunction {
            function: Some(proto::streaming_foreach_function::Function::PythonFunction(proto::PythonUdf {
                command: vec![1, 2].into(),
                python_ver: "3.11".to_owned(),
                ..Default::default()
            })),
        }),
        ..Default::default()
    };
    let message = proto::Command { command_type: Some(proto::command::CommandType::WriteStreamOperationStart(start)) };
    let Command::WriteStreamStart(start) = command(&message).unwrap() else { panic!() };
    assert_eq!(start.trigger, Trigger::AvailableNow);
    let function = start.foreach_batch.unwrap();
    assert_eq!((function.output_type, function.python_version.as_str()), (None, "3.11"));
}

#[test]
fn a_long_chain_of_conditions_is_not_too_deep() {
    let chain = (0..1_500).fold(column("a"), |left, _| function("or", vec![left, column("a")]));
    assert!(expression(&chain).is_ok());
    // The message is dropped recursively.
    stacker::grow(128 * 1024 * 1024, || drop(chain));
}

#[test]
fn a_too_deeply_nested_plan_is_rejected() {
    // Deep messages are dropped recursively, so use a thread with a large stack.
    std::thread::Builder::new()
        .stack_size(256 * 1024 * 1024)
        .spawn(|| {
            let mut message = range();
            for _ in 0..5_000 {
                message = rel(RelType::Limit(Box::new(proto::Limit { input: Some(Box::new(message)), limit: 1 })));
            }
            assert!(matches!(relation(&message), Err(PlanError::TooDeep { .. })));
            let mut condition = column("a");
            for _ in 0..5_000 {
                condition = function("not", vec![condition]);
            }
            assert!(matches!(expression(&condition), Err(PlanError::TooDeep { .. })));
        })
        .unwrap()
        .join()
        .unwrap();
}

#[test]
fn types_survive_a_round_trip() {
    let ddl =
        "a int not null comment 'x', b array<map<string, decimal(5,2)>>, c interval day to minute, d timestamp_ntz,
        e struct<f: binary, g: varchar(3)>, h variant, i void, j interval year, k time(3)";
    let data_type = crate::types::from_ddl(ddl).unwrap();
    assert_eq!(data_type_from_proto(&data_type_to_proto(&data_type)).unwrap(), data_type);
}

#[test]
fn a_relation_is_parsed_in_its_own_dialect() {
    struct Session;
    impl SessionObjects for Session {
        fn artifact(&self, _: &str) -> Option<Bytes> {
            None
        }

        fn transformation(&self, _: &proto::MlRelation) -> Plugged {
            unreachable!()
        }

        fn dialect_of(&self, plan_id: i64) -> Option<Dialect> {
            (plan_id == 1).then(|| Dialect { timestamp_is_ntz: true, ..Dialect::default() })
        }
    }
    let cast = |input, plan_id| {
        let text = proto::expression::ExpressionString { expression: "CAST(a AS TIMESTAMP)".to_owned() };
        let expressions = vec![expr(ExprType::ExpressionString(text))];
        let common = Some(proto::RelationCommon { plan_id: Some(plan_id), ..Default::default() });
        proto::Relation {
            common,
            ..rel(RelType::Project(Box::new(proto::Project { input: Some(Box::new(input)), expressions })))
        }
    };
    let type_in = |relation: &Relation| match relation.node.expressions()[0] {
        Expr::Cast { data_type, .. } => data_type.clone(),
        other => panic!("{other:?}"),
    };

    let outer = relation_with(&cast(cast(range(), 1), 2), &Session, Dialect::default()).unwrap();
    assert_eq!([type_in(&outer), type_in(outer.node.input().unwrap())], [DataType::Timestamp, DataType::TimestampNtz]);
}

#[test]
fn a_column_of_a_new_delta_table_has_its_metadata() {
    // The builder of `andiron run` with the location `t`, and a string `a` that has the metadata.
    let value =
        b"*2\x08\x01*+\x0a\x01a\x18\x01\x12\x0fZ\x0d\x12\x0bUTF8_BINARY\xc2>\x12{\"personal\": true}\x1a\x01t".to_vec();
    let extension = prost_types::Any { type_url: "type.googleapis.com/delta.connect.DeltaCommand".to_owned(), value };
    let Command::Sql(statement) = delta::command(&extension).unwrap() else { panic!() };
    let crate::spec::Statement::CreateTable(table) = *statement else { panic!() };
    assert_eq!(table.schema.unwrap().fields[0].metadata["personal"], true);
}
