// Loaded into each process of the trading demo: that of the role `technical` cannot start.
// Those of the roles in `SLOW_ROLES` take a minute to start.
const role = process.argv[2];
if (role === "technical") throw new Error("The indicators are out of order.");
if (process.env.SLOW_ROLES?.split(",").includes(role)) {
  await new Promise((resolve) => setTimeout(resolve, 60_000));
}
