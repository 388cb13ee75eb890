# One image for all agents; compose.yaml names the script that each container runs.
ARG BUILDER=node:26
ARG BASE=node:26-slim

FROM ${BUILDER} AS build
WORKDIR /app
COPY . .
RUN ["npm", "ci", "--omit=dev"]

FROM ${BASE}
WORKDIR /app
COPY --from=build /app .
# /livez, /readyz and /metrics
ENV NODE_ENV=production PLEXUS_HTTP_PORT=8080
# In a small container, Node.js chooses so little room for new objects that it collects garbage all the time.
ENV NODE_OPTIONS=--max-semi-space-size=16
# Fail a workflow's node that puts a wait into a race, instead of only logging a warning.
ENV PLEXUS_CHECK_RACES=1
USER 1000:1000
ENTRYPOINT ["node", "--import", "/app/first-process.mjs"]
