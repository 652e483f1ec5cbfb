# Build it in your copy of this directory:
#   docker build -t billing .
# Or build it in the root of raftlock's repository:
#   docker build -f examples/service/Dockerfile --build-arg DIR=examples/service -t billing .
# Run it with a writable /tmp, and give it 30 s from SIGTERM:
#   docker run --stop-timeout 30 --network host --tmpfs /tmp --env-file billing.env billing
FROM golang:1.27 AS build
WORKDIR /src
COPY . .
ARG DIR=.
RUN CGO_ENABLED=0 go -C "$DIR" build -trimpath -o /out/service .
# The image also has the command raftlock, for kubectl exec. -mod=mod fetches what only the command needs.
RUN CGO_ENABLED=0 go -C "$DIR" build -trimpath -mod=mod -o /out/raftlock github.com/raftlock/raftlock/cmd/raftlock

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/ /
USER 65532:65532
ENTRYPOINT ["/service"]
