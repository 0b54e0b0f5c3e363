// Fields with their labels.

import type { ComponentChildren } from "preact";
import { useId } from "preact/hooks";
import { setParams, useParams } from "../route";

interface FieldProps<T = string> {
  label: string;
  value: T;
  onValue(value: T): void;
}

interface InputProps extends FieldProps {
  type?: "text" | "search" | "password" | "datetime-local";
  placeholder?: string;
  pattern?: string;
  title?: string;
  autocomplete?: string;
  size?: number;
  step?: string;
  required?: boolean;
  autofocus?: boolean;
}

export const WHOLE_NUMBER = { pattern: "\\d+", title: "A whole number, from 0" };
export const LOCAL_TIME = { type: "datetime-local", step: "any" } as const;

function Field({ label, children }: { label: string; children(id: string): ComponentChildren }) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {children(id)}
    </div>
  );
}

export function Input({ label, onValue, type = "text", ...attributes }: InputProps) {
  return (
    <Field label={label}>
      {(id) => (
        <input
          id={id}
          type={type as "text"}
          spellcheck={false}
          {...attributes}
          onInput={(event) => onValue(event.currentTarget.value)}
        />
      )}
    </Field>
  );
}

export function Select({ label, value, onValue, options }: FieldProps & { options: Record<string, string> }) {
  return (
    <Field label={label}>
      {(id) => (
        <select id={id} value={value} onChange={(event) => onValue(event.currentTarget.value)}>
          {Object.entries(options).map(([option, title]) => (
            <option key={option} value={option}>
              {title}
            </option>
          ))}
        </select>
      )}
    </Field>
  );
}

/** Ctrl+Enter submits its form. */
export function TextArea({
  label,
  onValue,
  ...attributes
}: FieldProps & { rows: number; placeholder?: string; required?: boolean }) {
  return (
    <Field label={label}>
      {(id) => (
        <textarea
          id={id}
          spellcheck={false}
          {...attributes}
          onInput={(event) => onValue(event.currentTarget.value)}
          onKeyDown={(event) => {
            if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) event.currentTarget.form?.requestSubmit();
          }}
        />
      )}
    </Field>
  );
}

export function Checkbox({ label, value, onValue }: FieldProps<boolean>) {
  return (
    <label class="checkbox">
      <input type="checkbox" checked={value} onChange={(event) => onValue(event.currentTarget.checked)} />
      {label}
    </label>
  );
}

/** A checkbox whose state is a parameter of the URL. */
export function ParamCheckbox({ label, param }: { label: string; param: string }) {
  return (
    <Checkbox label={label} value={param in useParams()} onValue={(on) => setParams({ [param]: on ? 1 : null })} />
  );
}

export function Form(props: { class: string; onSubmit(): void; children: ComponentChildren }) {
  return (
    <form
      class={props.class}
      onSubmit={(event) => {
        event.preventDefault();
        props.onSubmit();
      }}
    >
      {props.children}
    </form>
  );
}

/** It is not `disabled` while busy, because it would lose the focus. */
export function Submit({ busy, children }: { busy?: boolean; children: string }) {
  return (
    <button type="submit" class="primary" aria-disabled={busy}>
      {children}
    </button>
  );
}
