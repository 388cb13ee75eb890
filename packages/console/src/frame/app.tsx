import type { Session } from "@plexus/gateway/console";
import { h, type FunctionComponent } from "preact";
import { useEffect, useLayoutEffect, useErrorBoundary, useState } from "preact/hooks";
import { Toast } from "../ui/action.tsx";
import { Empty, Failure, Page } from "../ui/page.tsx";
import { post, session, type Problem } from "./api.ts";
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
    <div class="app">
      <Navigation skip={focusPage} />
      <main tabIndex={-1}>
        {session.value.hasNotice && <Notice />}
        <Current key={path} pages={pages} path={path} />
        <Toast />
      </main>
    </div>
  );
}

function Notice() {
  const text = useData("notice", {}).data?.text;
  return text ? <p class="notice">{text}</p> : null;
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
