import { Badge, Icon } from "../ui/values.tsx";
import { post, session } from "./api.ts";
import { place } from "./router.ts";
import { live, refresh } from "./use-data.ts";

const SECTIONS = [
  ["", "Needs attention", "M4 17h16l-2-3v-4a6 6 0 0 0-12 0v4zM10 21h4"],
  ["questions", "Inbox", "M3 13l3-8h12l3 8v6H3zh5l1 3h6l1-3h5"],
  ["assistants", "Assistants", "M4 5h16v11H10l-6 4zM8 9h8M8 12h5"],
  ["runs", "Runs", "M3 4h7v6H3zM14 14h7v6h-7zM6.5 10v7H14"],
  ["tasks", "Tasks", "M3 7l2 2 4-4M3 17l2 2 4-4M13 7h8M13 17h8"],
  ["topics", "Topics", "M3 12h18M8 12l6-7h7M8 12l6 7h7"],
  ["agents", "Agents", "M4 8h16v12H4zM12 8V4M9 13v2M15 13v2"],
  ["models", "Models", "M12 3l3 6 6 3-6 3-3 6-3-6-6-3 6-3z"],
  ["traces", "Traces", "M3 6h12M7 12h14M11 18h6"],
  ["schedules", "Schedules", "M4 5h16v16H4zM4 10h16M8 3v4M16 3v4"],
  ["data", "Data", "M4 6c0-4 16-4 16 0v12c0 4-16 4-16 0zc0 4 16 4 16 0M4 12c0 4 16 4 16 0"],
] as const;
/** Maps a page to the navigation section that it belongs to, where their names differ. */
const WITHIN: Record<string, string> = { why: "traces" };
const THEME = "plexus-theme";
const { style } = document.documentElement;

try {
  style.colorScheme = localStorage.getItem(THEME) ?? "";
} catch {
  // The browser blocks storage for this site, so the default theme applies.
}

function switchTheme() {
  const dark = style.colorScheme
    ? style.colorScheme === "dark"
    : matchMedia("(prefers-color-scheme: dark)").matches;
  style.colorScheme = dark ? "light" : "dark";
  localStorage.setItem(THEME, style.colorScheme);
}

export function Navigation({ skip, isOffline }: { skip: () => void; isOffline: boolean }) {
  const { mesh, name, canWrite, signedIn } = session.value!;
  const first = place.value.path.split("/")[1] ?? "";
  const refreshing = live.value ? ["Live", "good"] : ["Paused", "warn"];
  const [state, tone] = isOffline ? ["Offline", "bad"] : refreshing;
  return (
    <header class="side">
      <button class="skip" onClick={skip}>
        Skip to the page
      </button>
      <a class="brand" href="#/">
        <img src="icon.svg" alt="" width={30} height={30} />
        <span>
          Plexus <small>mesh {mesh}</small>
        </span>
      </a>
      <nav aria-label="Console">
        {SECTIONS.map(([path, title, icon]) => (
          <a
            key={path}
            href={`#/${path}`}
            aria-current={path === (WITHIN[first] ?? first) && "page"}
          >
            <Icon path={icon} />
            {title}
          </a>
        ))}
      </nav>
      <div class="viewer row">
        {!canWrite && <Badge>read-only</Badge>}
        <button
          class="quiet"
          title="Pause or continue refreshing"
          onClick={() => (live.value = !live.value) && refresh()}
        >
          <span class={tone} aria-hidden="true">
            ●
          </span>
          {state}
        </button>
        <button class="quiet" aria-label="Switch between light and dark" onClick={switchTheme}>
          <Icon path="M20 14A8.5 8.5 0 1 1 10 4a7 7 0 0 0 10 10z" />
        </button>
        {signedIn && (
          <button class="quiet" onClick={() => void post("sign-out").then(() => location.reload())}>
            Sign out {name}
          </button>
        )}
      </div>
    </header>
  );
}
