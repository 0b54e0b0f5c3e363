import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { useAction } from "../hooks";
import { WriteButton } from "../session";
import { Dialog } from "./layout";
import { Failure } from "./status";

interface Props {
  title: string;
  work(signal: AbortSignal): Promise<void>;
  children: ComponentChildren;
}

/** A button for a change that cannot be undone. Its children describe the consequence. */
export function ConfirmButton({ title, work, children }: Props) {
  const [isOpen, setOpen] = useState(false);
  const action = useAction((signal) => work(signal).then(close));

  function close(): void {
    setOpen(false);
    action.reset();
  }

  return (
    <>
      <WriteButton onClick={() => setOpen(true)}>{title}</WriteButton>
      {isOpen && (
        <Dialog title={`${title}?`} onClose={close}>
          <p>{children}</p>
          <Failure error={action.error} />
          <button type="button" class="danger" aria-disabled={action.busy} onClick={() => action.run()}>
            {title}
          </button>
        </Dialog>
      )}
    </>
  );
}
