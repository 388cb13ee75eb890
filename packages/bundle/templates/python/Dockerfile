# One image with Node.js and Python. `plexus run` runs the host and its service in one container.
ARG BUILDER=node:26
ARG BASE=node:26-slim

FROM ${BUILDER} AS build
WORKDIR /app
COPY . .
RUN ["npm", "ci", "--omit=dev"]

FROM ${BASE}
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates python3-venv \
  && rm -rf /var/lib/apt/lists/* && python3 -m venv /venv
ENV PATH=/venv/bin:$PATH
COPY service/requirements.txt /venv/
RUN pip install --no-cache-dir --requirement /venv/requirements.txt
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
