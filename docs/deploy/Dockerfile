# Build from the root of a checkout: docker build -f docs/deploy/Dockerfile -t holdfast .
FROM --platform=$BUILDPLATFORM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETOS TARGETARCH
RUN CGO_ENABLED=0 GOOS=$TARGETOS GOARCH=$TARGETARCH go build -trimpath -ldflags='-s -w' -o /out/holdfast ./cmd/holdfast \
    && mkdir -p /out/root/data

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/holdfast /usr/local/bin/holdfast
COPY --from=build --chown=65532:65532 /out/root/ /
USER 65532:65532
ENV PATH=/usr/local/bin
ENV HOLDFAST_DATA_DIR=/data
VOLUME /data
# Clients, routes, Raft, gossip and admin.
EXPOSE 4222 6222 7222 7223 7223/udp 8222
ENTRYPOINT ["holdfast"]
# A single node. Its id is fixed because a container's host name changes when the container is replaced.
CMD ["serve", "--node-id", "n1", "--listen", "0.0.0.0:4222"]
