import type { Paged } from "@plexus/gateway/console";
import { Fragment, type ComponentChildren } from "preact";
import { go, withParams } from "../frame/router.ts";
import { count } from "./format.ts";

interface TableProps<Row> {
  label: string;
  /** The rows. A paged result gets paging buttons, which set `page` in the URL. */
  rows: readonly Row[] | Paged<Row>;
  /** A stable key for each row. Set it if rows have actions, so that an action stays with its row. */
  rowKey?: (row: Row) => string | number;
  columns: readonly {
    title: string;
    cell: (row: Row) => ComponentChildren;
    /** Aligns the column to the right. */
    number?: boolean;
    /** Hides the column on narrow screens. */
    wide?: boolean;
  }[];
  /** Returns a heading to put above a row that begins a group. */
  heading?: (row: Row, before: Row | undefined) => ComponentChildren;
  /** Keeps the table layout on a phone. */
  compact?: boolean;
  empty?: ComponentChildren;
}

export function Table<Row>(props: TableProps<Row>) {
  const { label, rows, rowKey, columns, heading, compact, empty } = props;
  const shown = "rows" in rows ? rows.rows : rows;
  if (shown.length === 0) return <>{empty}</>;
  const looks = columns.map(
    ({ number, wide }) => `${number ? "number" : ""} ${wide ? "wide" : ""}`,
  );
  return (
    <>
      <div class={compact ? "table compact" : "table"} role="group" aria-label={label} tabIndex={0}>
        <table aria-label={label}>
          <thead>
            <tr>
              {columns.map(({ title }, at) => (
                <th key={at} scope="col" class={looks[at]}>
                  {title}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map((row, index) => (
              <Fragment key={rowKey?.(row) ?? index}>
                <Heading span={columns.length}>{heading?.(row, shown[index - 1])}</Heading>
                <tr>
                  {columns.map(({ title, cell }, at) => (
                    <td key={at} class={looks[at]} data-title={title}>
                      <div>{cell(row)}</div>
                    </td>
                  ))}
                </tr>
              </Fragment>
            ))}
          </tbody>
        </table>
      </div>
      {"rows" in rows && <Pager of={rows} />}
    </>
  );
}

function Heading({ span, children }: { span: number; children: ComponentChildren }) {
  return children ? (
    <tr class="heading">
      <th colSpan={span} scope="colgroup">
        {children}
      </th>
    </tr>
  ) : null;
}

export function Pager({ of: { page, size, total } }: { of: Omit<Paged<unknown>, "rows"> }) {
  if (total <= size) return null;
  return (
    <div class="row spread">
      <span class="muted">
        {count((page - 1) * size + 1)}–{count(Math.min(total, page * size))} of {count(total)}
      </span>
      <div class="row">
        <button disabled={page === 1} onClick={() => go(withParams({ page: page - 1 }))}>
          Previous
        </button>
        <button disabled={page * size >= total} onClick={() => go(withParams({ page: page + 1 }))}>
          Next
        </button>
      </div>
    </div>
  );
}
