import { download } from "../api";
import { useAction } from "../hooks";
import { Failure, Notice } from "./status";

interface Props {
  file: string;
  path: string;
  body?: object;
  children: string;
}

export function ExportButton({ file, path, body, children }: Props) {
  const save = useAction((signal) => download(file, path, signal, body));
  return (
    <>
      <button type="button" aria-disabled={save.busy} onClick={() => save.run()}>
        {children}
      </button>
      <Failure error={save.error} />
      {save.data?.truncated && (
        <Notice tone="warning">
          {file} is incomplete: the export reached its limit. <code>andiron sql</code> has no limit.
        </Notice>
      )}
    </>
  );
}
