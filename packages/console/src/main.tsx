import { render } from "preact";
import { App } from "./frame/app.tsx";
import { PAGES } from "./pages.ts";

render(<App pages={PAGES} />, document.querySelector("#app")!);
