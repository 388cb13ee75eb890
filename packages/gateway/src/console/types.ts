import type { Viewer } from "./frame/route.ts";
import type { routes } from "./routes.ts";

export type { Paged } from "./frame/paging.ts";
export type { Route } from "./frame/route.ts";
export type Routes = ReturnType<typeof routes>;

export interface Session extends Viewer {
  readonly mesh: string;
  /** Without credentials. */
  readonly server?: string;
  readonly hasNotice?: true;
  /** The name by which questions are meant for the viewer. */
  readonly person: string;
  /** By the console's own form, so that it can sign out. */
  readonly signedIn: boolean;
}
