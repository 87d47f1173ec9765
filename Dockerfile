# A static binary and CA roots, run as an unprivileged user. Builds with or without BuildKit.
#
#   docker build --build-arg COMMIT=$(git rev-parse HEAD) -t highwater .
ARG GO_IMAGE=golang:1.27-bookworm
FROM $GO_IMAGE AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG COMMIT=
# Keep these flags in sync with scripts/release.
RUN CGO_ENABLED=0 go build -trimpath -buildvcs=false \
      -ldflags "-s -w -buildid= -X github.com/highwater/highwater/internal/version.commit=$COMMIT" \
      -o /out/bin/highwater ./cmd/highwater && \
    mkdir -p /out/data /out/tmp /out/etc/ssl/certs && chmod 1777 /out/tmp && \
    cp /etc/ssl/certs/ca-certificates.crt /out/etc/ssl/certs/

FROM scratch
COPY --from=build --chown=65532:65532 /out/ /
USER 65532:65532
VOLUME /data
ENV PATH=/bin HIGHWATER_DATA_DIR=/data
EXPOSE 8400 8401
# With --tls-cert, this check needs HIGHWATER_ENDPOINTS=https://127.0.0.1:8400 and HIGHWATER_TLS_CA.
HEALTHCHECK --interval=2s --timeout=3s --start-period=30s --retries=3 CMD ["/bin/highwater", "health"]
ENTRYPOINT ["/bin/highwater"]
CMD ["--help"]
