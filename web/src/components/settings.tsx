import { UNKNOWN } from "../format";
import type { Setting } from "../model";
import { useParams } from "../route";
import { ParamCheckbox } from "./forms";
import { Badge, Empty } from "./status";
import { type Column, Table, textColumn } from "./table";

const COLUMNS: Column<Setting>[] = [
  textColumn(
    "Setting",
    (row) => row.name,
    (row) => (row.isDefault ? row.name : <strong>{row.name}</strong>),
  ),
  textColumn(
    "Value",
    (row) => row.value,
    (row) => (row.sensitive ? <Badge>Hidden</Badge> : <code>{row.value ?? UNKNOWN}</code>),
  ),
  textColumn("Source", (row) => row.source.toLowerCase().replaceAll("_", " ")),
];

/** The settings of a topic or a broker, the changed ones first. */
export function Settings({ settings }: { settings: Setting[] }) {
  const changed = settings.filter((setting) => !setting.isDefault);
  const defaults = "changed" in useParams() ? [] : settings.filter((setting) => setting.isDefault);
  return (
    <Table
      name="settings"
      rows={[...changed, ...defaults]}
      filterable
      controls={<ParamCheckbox label="Only changed" param="changed" />}
      empty={<Empty title="All settings have their default" />}
      columns={COLUMNS}
    />
  );
}
