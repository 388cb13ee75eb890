import { Card, Failure, count, usd, useData, type Output } from "../ui/index.ts";

type Minutes = Output<"agents/hour">["minutes"];

/** The rate, errors and spending of the whole mesh, a bar for each minute. */
export function LastHour() {
  const { data, error } = useData("agents/hour", {}, 10_000);
  return (
    <Card title="The last hour">
      <Failure error={error} />
      {data && (
        <div class="agents-hour">
          <Bars title="Handled" of="count" show={count} minutes={data.minutes} />
          <Bars title="Errors" of="errors" show={count} minutes={data.minutes} />
          {data.seesSpending && (
            <Bars title="Spent on models" of="usd" show={usd} minutes={data.minutes} />
          )}
        </div>
      )}
      <p class="muted">
        Handled and errors are only what the running instances have counted. The figures of an
        instance are lost when it stops or restarts.
      </p>
    </Card>
  );
}

function Bars({
  title,
  of,
  show,
  minutes,
}: {
  title: string;
  of: "count" | "errors" | "usd";
  show: (value: number, unpriced?: boolean) => string;
  minutes: Minutes;
}) {
  const values = minutes.map((one) => one[of]);
  const [most, sum] = [Math.max(...values), values.reduce((a, b) => a + b)];
  const unpriced = minutes.some((one) => one.unpriced);
  const height = (value: number) => (value ? Math.max(1, (value / most) * 20) : 0);
  return (
    <figure class={of === "errors" && sum ? "bad" : "info"}>
      <figcaption>
        {title}: {show(sum, unpriced)}{" "}
        {!(of === "usd" && unpriced) && <small class="muted">at most {show(most)} a minute</small>}
      </figcaption>
      <svg
        viewBox="0 0 60 20"
        preserveAspectRatio="none"
        role="img"
        aria-label={`${title} by minute`}
      >
        {minutes.map(({ at, [of]: value, unpriced: isUnpriced }, x) => (
          <rect key={at} x={x} y={20 - height(value)} width={0.8} height={height(value)}>
            <title>{`${new Date(at).toTimeString().slice(0, 5)}: ${show(value, isUnpriced)}`}</title>
          </rect>
        ))}
      </svg>
    </figure>
  );
}
