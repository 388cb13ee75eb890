import type { Viewer } from "./frame/route.ts";
import type { routes } from "./routes.ts";

export type { Paged } from "./frame/paging.ts";
export type { Route } from "./frame/route.ts";
export type Routes = ReturnType<typeof routes>;

export interface Session extends Viewer {
  readonly mesh: string;
  /** The broker's URL for the commands that pages show, without credentials. */
  readonly server?: string;
  /** The name under which questions are addressed to the viewer. */
  readonly person: string;
  /** True if the viewer signed in through the console's own form, and so can sign out. */
  readonly signedIn: boolean;
}
