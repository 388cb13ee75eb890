import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { session, type Problem } from "../frame/api.ts";
import type { Data } from "../frame/use-data.ts";
import { shellWord } from "./format.ts";
import { Icon } from "./values.tsx";

interface Box {
  /** Buttons and badges beside the title. */
  actions?: ComponentChildren;
  children?: ComponentChildren;
}

interface PageProps extends Box {
  title: string;
  /** The `plexus` command that does the same as this page. */
  command: string;
  /** One line below the title. */
  about?: ComponentChildren;
  /** The link to the parent page. */
  back?: readonly [title: string, href: string];
}

export function Page({ title, command, about, back, actions, children }: PageProps) {
  useEffect(() => void (document.title = `${title} · Plexus`), [title]);
  return (
    <div class="page stack">
      <div class="row spread">
        <div>
          {back && (
            <a class="back" href={back[1]}>
              ← {back[0]}
            </a>
          )}
          <h1>{title}</h1>
          {about && <p class="muted">{about}</p>}
        </div>
        <div class="row">
          {actions}
          <Command text={command} />
        </div>
      </div>
      {children}
    </div>
  );
}

/** Adds the flags that point a `plexus` command at this mesh. */
function withMeshFlags(command: string): string {
  if (!session.value || !/^plexus (?!--help|dev$)/.test(command)) return command;
  const { server, mesh } = session.value;
  return `${command}${server ? ` --server ${shellWord(server)}` : ""} --mesh ${mesh}`;
}

export function Command({ text: bare }: { text: string }) {
  const text = withMeshFlags(bare);
  const [copied, setCopied] = useState<string>();
  return (
    <span class="command">
      <code>{text}</code>
      {isSecureContext && (
        <button
          type="button"
          class="quiet"
          aria-label={copied === text ? "Copied" : "Copy the command"}
          onBlur={() => setCopied(undefined)}
          onClick={() => void navigator.clipboard.writeText(text).then(() => setCopied(text))}
        >
          <Icon path={copied === text ? "M5 13l5 5 9-11" : "M9 9h11v11H9zM5 15H4V4h11v1"} />
        </button>
      )}
    </span>
  );
}

export function Card({ title, actions, children }: Box & { title?: ComponentChildren }) {
  return (
    <section class="card stack">
      {title && (
        <div class="row spread">
          <h2>{title}</h2>
          {actions && <div class="row">{actions}</div>}
        </div>
      )}
      {children}
    </section>
  );
}

/** An empty state, which tells the viewer how to get content here. */
export function Empty({
  title,
  command,
  children,
}: {
  title: string;
  command?: string;
  children?: ComponentChildren;
}) {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <p class="muted">{children}</p>}
      {command && <Command text={command} />}
    </div>
  );
}

export function Failure({ error }: { error: Problem | null | undefined }) {
  return error ? (
    <p class="notice bad" role="alert">
      {error.code && <code>{error.code}</code>} {error.message}
    </p>
  ) : null;
}

/** Renders `children` once the data has loaded, and a loading indicator or the error until then. */
export function Loaded<T>({
  of: { data, error },
  children,
}: {
  of: Data<T>;
  children: (data: T) => ComponentChildren;
}) {
  return (
    <>
      <Failure error={error} />
      {data === undefined
        ? !error && (
            <p class="loading" aria-busy="true">
              Loading…
            </p>
          )
        : children(data)}
    </>
  );
}
