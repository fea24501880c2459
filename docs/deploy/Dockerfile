# Build from the root of a checkout: docker build -f docs/deploy/Dockerfile -t holdfast .
# Docker's legacy builder does not set BUILDPLATFORM. It prints this line just before it fails.
ARG HINT="if the next step fails to parse its platform, install docker-buildx and set DOCKER_BUILDKIT=1"
FROM --platform=$BUILDPLATFORM golang:1.27 AS build
# With the checkout's own path and no flags, a build can reuse a mounted Go build cache.
ARG SOURCE_DIR=/src
ARG BUILD_FLAGS=-trimpath
WORKDIR $SOURCE_DIR
COPY go.mod go.sum ./
COPY clients/go/go.mod clients/go/
RUN go mod download
COPY . .
ARG TARGETOS TARGETARCH
RUN CGO_ENABLED=0 GOOS=$TARGETOS GOARCH=$TARGETARCH go build $BUILD_FLAGS -ldflags='-s -w' -o /out/holdfast ./cmd/holdfast \
    && mkdir -p /out/root/data && mkdir -m 1777 /out/root/tmp

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/holdfast /usr/local/bin/holdfast
COPY --from=build --chown=65532:65532 /out/root/ /
USER 65532:65532
ENV PATH=/usr/local/bin
ENV HOLDFAST_DATA_DIR=/data
# Defaults that suit a container. Unlike flags in CMD, they still apply when you give flags of your own.
# Clients then connect on every interface, so the node starts only with a login, such as HOLDFAST_CLIENT_TOKEN.
ENV HOLDFAST_CONTAINER=true
VOLUME /data
# Clients, routes, Raft, gossip and admin.
EXPOSE 4222 6222 7222 7223 7223/udp 8222
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m CMD ["holdfast", "health"]
ENTRYPOINT ["holdfast"]
CMD ["serve"]
