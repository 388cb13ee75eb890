import { isRecord } from "../form/shape.ts";
import { Facts, Json, Table } from "../ui/index.ts";

const MAX_ITEMS = 20;

/** Turns a field name into words: `orderId` becomes "Order id". */
const words = (name: string) =>
  name
    .replaceAll(/(?<=[a-z])[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)
    .replace(/^./, (letter) => letter.toUpperCase());

const plain = (value: unknown) =>
  typeof value === "boolean"
    ? value
      ? "yes"
      : "no"
    : typeof value === "string"
      ? value
      : JSON.stringify(value);

/** Formats a field as a label and a value: `priceCents: 123456` becomes "Price" and "1,234.56". */
const fact = ([name, value]: [string, unknown]): [string, unknown] =>
  /[a-z](?<!In)Cents$/.test(name) && Number.isInteger(value)
    ? [
        words(name.slice(0, -5)),
        (Number(value) / 100).toLocaleString("en", { minimumFractionDigits: 2 }),
      ]
    : [words(name), value];

/** Formats a value briefly, for a table cell. */
export const inBrief = (value: unknown = "–") =>
  (isRecord(value)
    ? Object.entries(value)
        .map(fact)
        .map(([name, one]) => `${name}: ${plain(one)}`)
        .join(", ")
    : plain(value)
  ).slice(0, 300);

/** Shows a value in full for a person who must decide on it: objects as labeled fields, lists as tables, and the rest as JSON. */
export function Readable({ value, label }: { value: unknown; label: string }) {
  if (typeof value !== "object") return <p class="question-text">{plain(value)}</p>;
  if (Array.isArray(value) && value.length <= MAX_ITEMS && value.every(isRecord)) {
    const columns = [...new Set(value.flatMap(Object.keys))].map((name) => ({
      title: words(name),
      cell: (row: Record<string, unknown>) => plain(row[name]),
    }));
    return (
      <Table
        label={label}
        rows={value}
        columns={columns}
        compact={columns.length <= 3}
        empty="none"
      />
    );
  }
  const fields = isRecord(value) ? Object.entries(value).map(fact) : [];
  if (!isRecord(value) || fields.length > MAX_ITEMS || new Map(fields).size < fields.length)
    return <Json value={value} label={label} />;
  const short = fields.filter(
    ([, one]) => !one || (typeof one !== "object" && plain(one).length < 60),
  );
  return (
    <>
      {short.length > 0 && (
        <Facts of={Object.fromEntries(short.map(([name, one]) => [name, plain(one)]))} />
      )}
      {fields
        .filter((field) => !short.includes(field))
        .map(([name, one]) => (
          <div key={name} class="question-part">
            <p class="muted">{name}</p>
            <Readable value={one} label={name} />
          </div>
        ))}
    </>
  );
}
