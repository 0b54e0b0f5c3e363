"""The private names of PySpark that python/andiron_run reads, calls or replaces: what a new release may break.

test_private_names.py compares them with the package and with the installed PySpark.
"""
NEWEST = (99, 0)

# By the first and last release that has them, and by the module of `pyspark` that defines them.
PYSPARK = {
    ((3, 5), NEWEST): {
        "_globals": "_NoValue",
        "accumulators": "_accumulatorRegistry",
        "sql.connect.catalog": "_sparkSession",
        "sql.connect.client.core": "_analyze _analyze_plan_request_with_metadata _builder _channel _config_request_with_metadata "
                                   "_execute_plan_request_with_metadata _handle_error _metrics _session_id _stub _user_id",
        "sql.connect.column": "_expr",
        "sql.connect.dataframe": "_plan _session _show_string",
        "sql.connect.expressions": "_alias _args _arguments _ascending _branches _child _dataType _data_type _else_value _extraction _fieldName "
                                   "_from_value _func _function _function_name _name _nullsFirst _structExpr _to_value _unparsed_identifier "
                                   "_unparsed_target _value _valueExpr _windowFunction _windowSpec",
        "sql.connect.group": "_df _numeric_agg",
        "sql.connect.plan": "_convert_value _create_proto_relation _format _group_type _is_streaming _num_partitions _pivot_values _plan_id "
                            "_schema _shuffle",
        "sql.connect.readwriter": "_write",
        "sql.connect.session": "_active_session _apply_options _channel_builder _client _create_remote_dataframe _default_session _options "
                               "_set_default_and_active_session",
        "sql.connect.streaming.readwriter": "_write_proto",
        "sql.connect.udf": "_build_common_inline_user_defined_function _unwrapped",
        "sql.connect.udtf": "_build_common_inline_user_defined_table_function",
        "sql.connect.window": "_end _frame _isRowFrame _orderSpec _partitionSpec _start",
        "sql.context": "_instantiatedContext",
        "sql.dataframe": "_jdf _joinAsOf",
        "sql.pandas.types": "_check_series_convert_timestamps_internal _create_converter_to_pandas",
        "sql.session": "_activeSession _getActiveSessionOrCreate _instantiatedSession _jsc _jsparkSession _jvm _sc",
        "sql.streaming.listener": "_jdict _set_spark_session",
        "sql.types": "_acceptable_types _create_converter _create_row _from_numpy_type _has_nulltype _has_type _infer_schema _make_type_verifier "
                     "_merge_type _need_converter _parse_datatype_json_string _parse_datatype_string _type_mappings",
        "sql.udf": "_returnType",
        "taskcontext": "_attemptNumber _cpus _localProperties _partitionId _resources _stageId _taskAttemptId",
    },
    ((3, 5), (3, 5)): {
        "ml.evaluation": "_evaluate",
        "ml.param.__init__": "_paramMap _resetUid _set",
        "ml.util": "_clazz _java_loader_class _parseMetaData",
        "ml.wrapper": "_call_java _create_from_java_class _fit _java_obj _new_java_array _new_java_obj _transfer_params_to_java _transform",
        "pandas.data_type_ops.datetime_ops": "_cast_spark_column_timestamp_to_long",
        "sql.column": "_jc",
        "sql.connect.client.core": "_build_observed_metrics _proto_to_string",
        "sql.connect.functions": "_options_to_col _to_col",
        "sql.connect.plan": "_colsMap _relationId",
    },
    ((4, 0), NEWEST): {
        "errors.exceptions.captured": "_desc",
        "errors.exceptions.connect": "_sql_state",
        "errors.utils": "_with_origin",
        "sql.connect.dataframe": "_cached_schema _check_same_session _merge_cached_schema",
        "sql.connect.expressions": "_eval_mode",
        "sql.connect.functions.builtin": "_options_to_col",
        "sql.connect.plan": "_references _relation_id",
        "sql.connect.streaming.query": "_lock _sqlb",
    },
    ((4, 2), NEWEST): {
        "sql.connect.dataframe": "_to_pandas",
    },
    ((4, 3), NEWEST): {
        "taskcontext": "_cpuAmount",
    },
}

# The other private names of the package: its own, those of the classes that it replaces whole, and those of Python and Py4J.
OWN = """
    _SPARK_CONNECT_PYTHON
    _active _active_spark_context _analyzed_in _attach _cached _checkpoint_dir _clauses _compute _condition _conf _evolves _fetch _fetch_submitted
    _fields _filters _forget_added _fqn _gateway _gateway_client _getframe _hadoop _id _in_tasks _is_cached _is_deferred _is_noted _is_used _items
    _keep_folder _least_partitions _listener_bus _load _location _lock _names_json _of _of_tasks _origin _own_schema _pickled _relations
    _released_checkpoints _released_models _replace _reports _root _root_directory _rows _source _spark _split _sql_name _table _target _when _with
    _with_ids
"""
