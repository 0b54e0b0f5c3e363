//! JSON and CSV functions, such as `from_json` and `to_csv`, whose schema and options are constants of the call.

use andiron_codecs::csv::options::CsvReadOptions;
use andiron_codecs::csv::{CsvWriteOptions, texts};
use andiron_codecs::json::{InferRules, JsonReadOptions, JsonReader, JsonWriteOptions, JsonWriter, type_of};
use andiron_codecs::options::{json_write, parsing, registry_options};
use andiron_functions::scalar::csv::CsvKernel;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::Nulls;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_plan::spec;
use andiron_plan::types::sql_string;
use andiron_values::{Exception, Options, SparkError, settings, types};
use arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

use super::super::coerce::sql_name;
use super::super::names::pretty;
use super::super::operands::mismatch;
use super::super::scope::{Scope, Typed, is_bytes};

impl Scope<'_> {
    /// Resolves the JSON and CSV functions, which need their unresolved arguments. `None` for any other function.
    pub(super) fn format_call(
        &self,
        name: &str,
        arguments: &[spec::Expr],
        call_expr: &spec::Expr,
    ) -> Result<Option<Typed>, SparkError> {
        Ok(Some(match (name, arguments) {
            ("from_json", [value, schema, options @ ..]) => self.read_json(value, schema, options)?,
            ("to_json", [value, options @ ..]) => self.write_json(value, options, call_expr)?,
            ("schema_of_json" | "schema_of_csv", [spec::Expr::Literal(spec::Literal::Null(_)), ..]) => {
                return Err(mismatch("UNEXPECTED_NULL", &pretty(call_expr), "The input must not be null"));
            }
            ("schema_of_json", [value, options @ ..]) => {
                let read = JsonReadOptions::parse(&self.option_map(options)?, self.session.conf().time_settings()?)?;
                let rules = InferRules::parse(&self.option_map(options)?, read)?;
                let malformed = || SparkError::plain(Exception::Runtime, "The JSON text is malformed.");
                Typed::text(&sql_string(&type_of(&self.constant_text(value)?, &rules).ok_or_else(malformed)?))
            }
            ("from_csv", [value, schema, options @ ..]) => self.read_csv(value, schema, options)?,
            ("to_csv", [value, options @ ..]) => self.write_csv(value, options, call_expr)?,
            ("schema_of_csv", [value, options @ ..]) => {
                let schema = texts::schema_of(&self.constant_text(value)?, &self.csv_options(options)?);
                Typed::text(&sql_string(&spec::DataType::Struct(schema)))
            }
            ("from_json" | "from_csv", _) => return Err(SparkError::wrong_num_args(name, "[2, 3]", arguments.len())),
            ("to_json" | "to_csv" | "schema_of_json" | "schema_of_csv", _) => {
                return Err(SparkError::wrong_num_args(name, "[1, 2]", 0));
            }
            _ => return Ok(None),
        }))
    }

    fn read_csv(&self, value: &spec::Expr, schema: &spec::Expr, options: &[spec::Expr]) -> Result<Typed, SparkError> {
        let spec::DataType::Struct(fields) = self.constant_schema(&self.expr(schema)?)? else {
            let text = pretty(schema);
            let message = format!(
                "The input schema \"{text}\" is not a valid schema string. The input expression should be evaluated to struct type."
            );
            return Err(SparkError::analysis("INVALID_SCHEMA.NON_STRUCT_TYPE", "42K07", message));
        };

        let returns = types::to_arrow(&texts::nullable(&fields))?;
        let kernel = ScalarKernel::Csv(CsvKernel::read(fields, self.csv_options(options)?));
        let value = self.to_text(self.expr(value)?)?;
        let expr = SparkFunction::call("from_csv", kernel, returns.clone(), vec![value.expr]);
        Ok(Typed { expr, data_type: returns })
    }

    fn write_csv(
        &self,
        value: &spec::Expr,
        options: &[spec::Expr],
        call_expr: &spec::Expr,
    ) -> Result<Typed, SparkError> {
        let value = self.with_printed_intervals(value, self.expr(value)?.plain())?;
        if types::has_variant(&value.data_type) {
            return Err(mismatch("UNSUPPORTED_INPUT_TYPE", &pretty(call_expr), "The input can't contain a VARIANT"));
        }
        if !matches!(value.data_type, DataType::Struct(_)) {
            let (sql, type_name) = (pretty(call_expr), sql_name(&value.data_type));
            return Err(SparkError::unexpected_input_type(&sql, "first", "\"STRUCT\"", &sql, &type_name));
        }

        let value = if self.settings().spark_4 { self.with_printed_fields(value) } else { value };
        let options = CsvWriteOptions::parse(&self.option_map(options)?, self.session.conf().time_settings()?)?;
        let kernel = ScalarKernel::Csv(CsvKernel::write(options));
        let expr = SparkFunction::call("to_csv", kernel, DataType::Utf8View, vec![value.expr]);
        Ok(Typed { expr, data_type: DataType::Utf8View })
    }

    /// Spark 4 writes nested and binary fields to CSV as `show` prints them.
    fn with_printed_fields(&self, value: Typed) -> Typed {
        let DataType::Struct(fields) = &value.data_type else { return value };
        let printed = |data_type: &DataType| {
            if data_type.is_nested() || is_bytes(data_type) { DataType::Utf8View } else { data_type.clone() }
        };
        let fields =
            fields.iter().map(|field| arrow::datatypes::Field::new(field.name(), printed(field.data_type()), true));
        self.run("csv_fields", KernelId::CsvFields, Nulls::Always, DataType::Struct(fields.collect()), vec![value.expr])
    }

    fn csv_options(&self, options: &[spec::Expr]) -> Result<CsvReadOptions, SparkError> {
        let conf = self.session.conf();
        CsvReadOptions::parse(
            &self.option_map(options)?,
            &conf.value(settings::CORRUPT_RECORD_COLUMN),
            conf.time_settings()?,
        )
    }

    /// Evaluates an argument that must be a constant string, such as a schema.
    pub(super) fn constant_text(&self, expr: &spec::Expr) -> Result<String, SparkError> {
        let value = self.folded(&self.expr(expr)?.plain())?;
        value.as_ref().and_then(Typed::as_text).map(str::to_owned).ok_or_else(|| {
            SparkError::analysis(
                "DATATYPE_MISMATCH.NON_FOLDABLE_INPUT",
                "42K09",
                format!("Cannot resolve the expression due to data type mismatch: the input \"{}\" should be a foldable \"STRING\" expression.", pretty(expr)),
            )
        })
    }

    pub(super) fn option_map(&self, options: &[spec::Expr]) -> Result<Options, SparkError> {
        let mut pairs = Vec::new();
        for option in options {
            match option {
                spec::Expr::Function(f) if matches!(f.name.to_lowercase().as_str(), "map" | "create_map") => {
                    for pair in f.arguments.chunks(2) {
                        let texts = pair.iter().map(|e| self.expr(e)).collect::<Result<Vec<_>, _>>()?;
                        match (texts.first().and_then(Typed::as_text), texts.get(1).and_then(Typed::as_text)) {
                            (Some(key), Some(value)) => pairs.push((key.to_owned(), value.to_owned())),
                            _ => return Err(options_must_be_text()),
                        }
                    }
                }
                spec::Expr::Literal(spec::Literal::Map { entries, .. }) => {
                    for (key, value) in entries {
                        match (key, value) {
                            (spec::Literal::String(k), spec::Literal::String(v)) => pairs.push((k.clone(), v.clone())),
                            _ => return Err(options_must_be_text()),
                        }
                    }
                }
                _ => return Err(options_must_be_text()),
            }
        }
        let options = Options::new(pairs);
        if andiron_codecs::registry::option(&options, registry_options::URL).is_some() {
            andiron_catalog::restriction::require_unconfined(self.session, "A function with a schema registry")?;
        }
        Ok(options)
    }

    /// Parses an argument that is a type as a constant string.
    pub(crate) fn constant_schema(&self, schema: &Typed) -> Result<spec::DataType, SparkError> {
        let schema = self.folded(schema)?;
        let Some(text) = schema.as_ref().and_then(Typed::as_text) else {
            return Err(SparkError::analysis(
                "INVALID_SCHEMA.NON_STRING_LITERAL",
                "42K07",
                "The input schema is not a valid schema string. The input expression must be string literal and not null.",
            ));
        };
        Ok(andiron_plan::types::schema_from_text_in(text, self.session.conf().dialect())?)
    }

    fn read_json(&self, value: &spec::Expr, schema: &spec::Expr, options: &[spec::Expr]) -> Result<Typed, SparkError> {
        let value = self.expr(value)?;
        let schema = self.constant_schema(&self.expr(schema)?)?;
        let mut read = JsonReadOptions::parse(&self.option_map(options)?, self.session.conf().time_settings()?)?;
        if !self.option_map(options)?.has(parsing::CORRUPT_COLUMN) {
            read.corrupt_record_column = self.session.conf().value(settings::CORRUPT_RECORD_COLUMN);
        }
        read.duplicate_variant_keys = self.session.conf().allows_duplicate_variant_keys();
        let reader = JsonReader::new(&schema, read)?;

        let is_stored_binary = is_bytes(&value.data_type) && self.session.conf().value(settings::STORED_TEXT);
        if !(value.is_text() || value.data_type.is_null() || is_stored_binary) {
            let type_name = sql_name(&value.data_type);
            return Err(SparkError::unexpected_input_type("from_json", "first", "\"STRING\"", "value", &type_name));
        }

        // The reader accepts bytes, so a cast from binary to string can be skipped.
        let uncast = match &value.expr {
            Expr::ScalarFunction(cast) if matches!(SparkFunction::kernel_of(cast), Some(ScalarKernel::Cast(..))) => {
                cast.args.first().and_then(|arg| self.typed(arg.clone()).ok()).filter(|arg| is_bytes(&arg.data_type))
            }
            _ => None,
        };
        let value = uncast.unwrap_or(value);

        let returns = reader.arrow_type()?;
        let expr = SparkFunction::call(
            "from_json",
            ScalarKernel::FromJson(reader, returns.clone()),
            returns.clone(),
            vec![value.expr],
        );
        Ok(Typed { expr, data_type: returns })
    }

    fn write_json(
        &self,
        value: &spec::Expr,
        options: &[spec::Expr],
        call_expr: &spec::Expr,
    ) -> Result<Typed, SparkError> {
        let value = self.with_json_intervals(value, self.expr(value)?.plain())?;
        if value.data_type.is_null() {
            return self.to_text(value);
        }
        if !value.data_type.is_nested() {
            let reason = format!("Input schema \"{}\" must be a struct, an array or a map", sql_name(&value.data_type));
            return Err(mismatch("INVALID_JSON_SCHEMA", &pretty(call_expr), reason));
        }

        let options = self.option_map(options)?;
        let mut write_options = JsonWriteOptions::parse(&options, self.session.conf().time_settings()?)?;
        if !options.has(json_write::IGNORE_NULL_FIELDS) {
            write_options.ignore_null_fields = self.session.conf().value(settings::JSON_IGNORE_NULL_FIELDS);
        }
        let writer = JsonWriter::new(write_options);
        let expr = SparkFunction::call("to_json", ScalarKernel::ToJson(writer), DataType::Utf8View, vec![value.expr]);
        Ok(Typed { expr, data_type: DataType::Utf8View })
    }
}

fn options_must_be_text() -> SparkError {
    SparkError::analysis(
        "INVALID_OPTIONS.NON_MAP_FUNCTION",
        "42K06",
        "Invalid options: Must use the `map()` function for options, with constant texts as keys and values.",
    )
}
