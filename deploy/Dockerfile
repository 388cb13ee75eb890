# The image of Plexus: the runtime, the plexus command and the trading roles; your agents are added to it (README.md here).
#
#   node scripts/setup.mjs                           # installs and builds what is copied below
#   docker build -f deploy/Dockerfile -t plexus .    # in the root of the repository
#
# Nothing is fetched during the build. BASE may be any image with Node.js 26 on its PATH, even one without a shell.
ARG BASE=node:26-bookworm-slim

FROM ${BASE} AS workspace
LABEL plexus.stage=workspace
WORKDIR /workspace
COPY . .
# --build-arg GATEWAY=1 adds the libraries of `plexus gateway`.
ARG GATEWAY=0
RUN ["node", "deploy/image/assemble.mjs", "/plexus"]

FROM ${BASE}
ENV NODE_ENV=production PLEXUS_HTTP_PORT=8080
# In a small container, Node.js chooses so little room for new objects that it collects garbage all the time.
ENV NODE_OPTIONS=--max-semi-space-size=16
WORKDIR /plexus
COPY --from=workspace /plexus .
# A number, so that an orchestrator can tell that it is not root. In Node's own images it is the user "node".
USER 1000:1000
EXPOSE 8080
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=3s --start-period=20s CMD ["node", "/plexus/image/healthcheck.mjs"]
ENTRYPOINT ["node", "--import", "/plexus/image/first-process.mjs"]
CMD ["plexus", "--help"]
