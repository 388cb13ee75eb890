import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { onlyOnce } from "../ui/action.tsx";
import { Field, Members } from "./field.tsx";
import { blankOf, shapeOf, shows } from "./shape.ts";

interface SchemaFormProps {
  /** A JSON Schema. Without one, the form is an editor of JSON. */
  readonly schema?: unknown;
  readonly label: string;
  /** The label of the submit button. */
  readonly submit: string;
  /** The initial value, which is read once. Change the component's `key` to reset the form. */
  readonly initial?: unknown;
  readonly disabled?: boolean | undefined;
  readonly onSubmit: (value: unknown) => unknown;
  readonly onChange?: (value: unknown) => void;
  /** Extra fields, shown before those of the schema. */
  readonly before?: ComponentChildren;
  /** Extra buttons, shown after the submit button. */
  readonly children?: ComponentChildren;
}

/** A form made from a JSON Schema. Ctrl-Enter sends it. */
export function SchemaForm(props: SchemaFormProps) {
  const { label, initial, disabled = false } = props;
  const shape = shapeOf(props.schema);
  const [value, setValue] = useState(() => (initial === undefined ? blankOf(shape) : initial));
  const fits = shows(shape, value);
  const [asJson, setAsJson] = useState(!fits);
  const Fields = shape.control === "object" && !asJson ? Members : Field;
  return (
    <form
      class="schema-form"
      onSubmit={(event) => {
        event.preventDefault();
        if (!disabled) void props.onSubmit(value);
      }}
      onKeyDown={({ key, ctrlKey, metaKey, currentTarget }) => {
        if (key === "Enter" && (ctrlKey || metaKey)) currentTarget.requestSubmit();
      }}
    >
      {props.before}
      <Fields
        key={String(asJson)}
        shape={asJson ? { ...shape, control: "json" } : shape}
        label={label}
        required
        value={value}
        set={(next) => {
          setValue(next);
          props.onChange?.(next);
        }}
      />
      <div class="form-buttons">
        <button class="primary" disabled={disabled} onClick={onlyOnce}>
          {props.submit}
        </button>
        {props.children}
        {shape.control !== "json" && (
          <button type="button" disabled={asJson && !fits} onClick={() => setAsJson(!asJson)}>
            {asJson ? "Edit as fields" : "Edit as JSON"}
          </button>
        )}
      </div>
    </form>
  );
}
