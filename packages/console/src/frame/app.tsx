import type { Session } from "@plexus/gateway/console";
import { h, type ComponentChildren, type FunctionComponent } from "preact";
import { useEffect, useLayoutEffect, useErrorBoundary, useState } from "preact/hooks";
import { Toast } from "../ui/action.tsx";
import { Empty, Failure, Page } from "../ui/page.tsx";
import { post, session, type Problem } from "./api.ts";
import { halts } from "./halts.ts";
import { Navigation } from "./navigation.tsx";
import { match, param, place, setParams, type PageEntry } from "./router.ts";
import { SignIn } from "./sign-in.tsx";
import { useData } from "./use-data.ts";

const focusPage = () => document.querySelector("main")?.focus({ preventScroll: true });

export function App({ pages }: { pages: readonly PageEntry[] }) {
  const [refusal, setRefusal] = useState<Problem>();
  const { path } = place.value;
  const secret = param("sign-in");
  useLayoutEffect(() => {
    post(secret ? "sign-in" : "session", { secret })
      .then(async (answer) => (session.value = (await answer.json()) as Session))
      .catch((error: Problem) => (secret || session.value !== null) && setRefusal(error))
      .finally(() => secret && setParams({ "sign-in": undefined }));
  }, [secret]);
  useEffect(() => {
    focusPage();
    scrollTo(0, 0);
  }, [path]);
  if (!session.value)
    return session.value === null || refusal ? <SignIn refusal={refusal} /> : null;
  return (
    <Frame>
      <Current key={path} pages={pages} path={path} />
    </Frame>
  );
}

/** The navigation, and the server's notice. Their poll shows on every page whether the server answers. */
function Frame({ children }: { children: ComponentChildren }) {
  const { data, error } = useData("notice", {});
  useLayoutEffect(() => void (halts.value = data?.halts ?? []), [JSON.stringify(data?.halts)]);
  return (
    <div class="app">
      <Navigation skip={focusPage} isOffline={error !== undefined} />
      <main tabIndex={-1}>
        {error && <p class="notice bad">This page is out of date. {error.message}</p>}
        {data?.text && <p class="notice">{data.text}</p>}
        {children}
        <Toast />
      </main>
    </div>
  );
}

function Current({ pages, path }: { pages: readonly PageEntry[]; path: string }) {
  const [error] = useErrorBoundary(reportError) as [Problem | undefined, unknown];
  for (const [pattern, view] of error ? [] : pages) {
    const parameters = match(pattern, path);
    if (parameters) return h(view as FunctionComponent, parameters);
  }
  return (
    <Page title={error ? "This page has failed" : "No such page"} command="plexus --help">
      <Failure error={error} />
      <Empty title="Nothing to show here">
        <a href="#/">See what needs attention</a>
      </Empty>
    </Page>
  );
}
