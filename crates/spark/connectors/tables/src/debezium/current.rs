//! The rows that changes leave, as one query. It has the rules of [`super::fold`] and [`super::checks`] in SQL.

use andiron_plan::spec::{Expr, NamedExpr, Relation, RelationNode, StructType};
use andiron_plan::sql::expression;
use andiron_plan::types::quoted;
use andiron_values::SparkError;

use super::checks::{CHANGED_KEY, NEW_SNAPSHOT, SHARED_KEY, TRUNCATED_CHUNK};
use super::duplicates::fingerprint;
use super::horizon::{own_mark, replaced_by, truncated_by};
use super::keyless::{FILE, TRANSACTION_OR_KEY};
use super::run::{FIRST_OFFSET, Flag, ID, KEY_FORM, ORIGIN};
use super::{OP, UNAVAILABLE, captured_columns, filtered, literal, may_be_unavailable, projected};

/// The window of a key's records so far, in which a replayed dead letter follows its first copy.
fn in_offset_order() -> String {
    format!("OVER (PARTITION BY _key, _source.partition ORDER BY {FIRST_OFFSET}, _source.offset)")
}

/// The rows that all changes of a topic leave. A large value is not followed through a change of its row's key.
/// With `has_partial_rows`, updates also leave out values that are not large.
pub fn current_rows(changes: Relation, columns: &StructType, has_partial_rows: bool) -> Result<Relation, SparkError> {
    let unique = uuid::Uuid::new_v4().simple().to_string();
    let [place, is_kept] = ["p", "k"].map(|name| format!("{name}_{unique}"));
    let changes = without_replays(after_marks(changes, &unique)?, &unique)?;
    let changes = without_covered_deletes(changes, columns, &unique)?;

    // Within a partition the offset decides, whatever the timestamps are.
    let so_far = in_offset_order();
    let order = format!(
        "struct(max(_source.timestamp) {so_far}, max(_source.position) {so_far}, _source.partition,
            {FIRST_OFFSET}, _source.offset)"
    );
    let changes = with_columns(changes, [(&*place, order)])?;

    let is_delete = "_op IN ('d', 'tombstone')";
    let of_key = "OVER (PARTITION BY _key)";
    let of_copies = format!("OVER (PARTITION BY _key, {ORIGIN})");
    let is_inserted_once = format!(
        "(_source.captured_ns IS NULL OR {place} = max({place}) OVER (PARTITION BY _key, {ORIGIN}, _source.captured_ns))
        AND (_source.snapshot OR _source.position IS NULL AND {ID} = '' OR {place} = max({place}) {of_copies}
            OR nullif({ID}, '') = max_by({ID}, {place}) {of_copies})
        AND {FILE} = max_by({FILE}, {place}) OVER (PARTITION BY {TRANSACTION_OR_KEY}, {ORIGIN})"
    );
    let mut computed = vec![(
        &*is_kept,
        format!("if(startswith(_key, '#'), {is_inserted_once}, {place} = max({place}) {of_key} AND NOT {is_delete})"),
    )];
    let mut unknown = vec!["CAST(NULL AS STRING)".to_owned()];
    for column in captured_columns(columns).filter(|column| has_partial_rows || may_be_unavailable(column)) {
        let name = quoted(&column.name);
        let text = literal(&column.name);
        let is_left_out = format!("array_contains(_unavailable, {text})");
        let last = format!(
            "max_by(if({is_delete}, NULL, {name}), if({is_left_out} AND NOT {is_delete}, NULL, {place})) {of_key}"
        );
        computed.push((&column.name, last));
        unknown.push(format!("if({is_left_out} AND {name} IS NULL, {text}, NULL)"));
    }
    let rows = filtered(with_columns(changes, computed)?, Expr::attribute([&is_kept]));

    let unknown = format!("array_compact(array({}))", unknown.join(", "));
    let rows = with_columns(rows, [(UNAVAILABLE, format!("if(size({unknown}) > 0, {unknown}, NULL)"))])?;
    let kept = columns.fields.iter().filter(|column| column.name != OP);
    Ok(projected(rows, kept.map(|column| Expr::attribute([&column.name])).collect()))
}

/// Leaves out the changes that a mark of their origin ends.
fn after_marks(changes: Relation, unique: &str) -> Result<Relation, SparkError> {
    let [truncation, last_sent, snapshot, incremental] = ["t", "l", "s", "i"].map(|name| format!("{name}_{unique}"));
    let of_origin = format!("OVER (PARTITION BY {ORIGIN})");
    let is_snapshot = "_op = 'r' AND startswith(_key, '#')";
    let time = format!("if({is_snapshot} AND {}, _source.committed_at, NULL)", Flag::Incremental.condition());
    let mark = own_mark();
    let marks = [
        (&*truncation, format!("max(if(_op = 't', {mark}, NULL)) {of_origin}")),
        (&*last_sent, format!("max_by({mark}, if(_op = 't', _source.captured_ns, NULL)) {of_origin}")),
        (&*snapshot, format!("max(if({is_snapshot}, {mark}, NULL)) {of_origin}")),
        (&*incremental, format!("named_struct('first', min({time}) {of_origin}, 'last', max({time}) {of_origin})")),
    ];
    let is_truncated = [&truncation, &last_sent].map(|mark| truncated_by(mark)).join(" OR ");
    let is_replaced = replaced_by(&snapshot);
    let is_whole = Flag::WholeSnapshots.condition();
    let message = literal(NEW_SNAPSHOT);
    let is_of_chunk = Flag::TruncatedChunk.condition();
    let truncated_chunk = literal(TRUNCATED_CHUNK);
    let remains = format!(
        "CASE WHEN {is_of_chunk} THEN raise_error({truncated_chunk})
            WHEN _key IS NULL OR {is_truncated} THEN false WHEN NOT {is_replaced} THEN true
            WHEN {is_whole} AND NOT {incremental}.last <=> {snapshot}.committed_at THEN false
            ELSE raise_error({message} || unix_millis(least({incremental}.first, {snapshot}.committed_at))) END"
    );
    Ok(filtered(with_columns(changes, marks)?, expression(&remains)?))
}

/// Leaves out the older records that were replayed without a header. Fails if a key does not name one row.
fn without_replays(changes: Relation, unique: &str) -> Result<Relation, SparkError> {
    let [is_replayed, holder, is_unmatched] = ["r", "h", "u"].map(|name| format!("{name}_{unique}"));
    let so_far = in_offset_order();
    let commit = "struct(_source.committed_at, _source.position)";
    let replayed = format!(
        "_source.position < (max({commit}) {so_far}).position
            AND coalesce(_source.captured_ns < max(_source.captured_ns) {so_far},
                _source.timestamp < max(_source.timestamp) {so_far})"
    );
    let earlier_row = format!(
        "lag(named_struct('origin', if(_op IN ('d', 'tombstone'), '', {ORIGIN}), 'committed', {commit})) {so_far}"
    );
    let form = format!("if(_op = 'tombstone', NULL, nullif({KEY_FORM}, ''))");
    let first_form = format!("min_by({form}, if({form} IS NULL, NULL, struct(_source.timestamp, _source.offset)))");
    let unmatched =
        format!("_op <> 'c' AND row_number() {so_far} = 1 AND {form} <> {first_form} OVER (PARTITION BY {ORIGIN})");
    let columns = [(&*is_replayed, replayed), (&*holder, earlier_row), (&*is_unmatched, unmatched)];

    let [changed_key, shared_key] = [CHANGED_KEY, SHARED_KEY].map(literal);
    let remains = format!(
        "CASE WHEN _op = 'tombstone' OR startswith(_key, '#') THEN true WHEN {is_replayed} THEN false
            WHEN {is_unmatched} THEN raise_error({changed_key})
            WHEN _op IN ('c', 'r') AND {ORIGIN} <> '' AND {holder}.origin NOT IN ('', {ORIGIN})
                AND ({commit} >= {holder}.committed OR split_part({ORIGIN}, '/', 1) <> split_part({holder}.origin, '/', 1))
                THEN raise_error({shared_key} || {holder}.origin || ' and ' || {ORIGIN})
            ELSE true END"
    );
    Ok(filtered(with_columns(changes, columns)?, expression(&remains)?))
}

/// Leaves out the delete of a row whose key another row has just taken, and its tombstone. See [`super::duplicates`].
fn without_covered_deletes(changes: Relation, columns: &StructType, unique: &str) -> Result<Relation, SparkError> {
    let [image, is_covered] = ["f", "c"].map(|name| format!("{name}_{unique}"));
    let changes = with_columns(changes, [(&*image, fingerprint(columns))])?;

    let so_far = in_offset_order();
    let last = |value: &str, condition: &str| format!("last(if({condition}, {value}, NULL), true) {so_far}");
    let is_row = "_op NOT IN ('d', 'tombstone')";
    let is_moved = Flag::NewKey.condition();
    let row = format!("named_struct('image', {image}, 'committed_at', _source.committed_at, 'is_moved', {is_moved})");
    let row = last(&row, is_row);
    let covered = format!(
        "coalesce(_op = 'd' AND ({row}).is_moved AND ({row}).committed_at = _source.committed_at
            AND ({row}).image <> {image} AND max({is_row}) OVER (PARTITION BY _key, {image}), false)"
    );
    let changes = with_columns(changes, [(&*is_covered, covered)])?;
    let changes = with_columns(changes, [(&*is_covered, last(&is_covered, "_op <> 'tombstone'"))])?;
    Ok(filtered(changes, expression(&format!("NOT coalesce({is_covered}, false)"))?))
}

fn with_columns<'a>(
    input: Relation,
    columns: impl IntoIterator<Item = (&'a str, String)>,
) -> Result<Relation, SparkError> {
    let named =
        |(name, sql): (&str, String)| Ok(NamedExpr { name: name.to_owned(), expr: expression(&sql)?, metadata: None });
    let columns = columns.into_iter().map(named).collect::<Result<_, SparkError>>()?;
    Ok(RelationNode::WithColumns { input: Box::new(input), columns }.into())
}
