# Build it in the root of the repository:
#   docker build -f contrib/Dockerfile -t raftlock .
# Run it with a stop time, which an image cannot set. compose.yaml does that, too:
#   docker run --stop-timeout 30 --network host --env-file raftlock.env -v raftlock:/data raftlock
FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -ldflags='-s -w' -o /out/raftlock ./cmd/raftlock && mkdir /out/data /out/tmp

FROM scratch
COPY --from=build /out/raftlock /raftlock
COPY --from=build --chown=65532:65532 /out/data /data
COPY --from=build --chown=65532:65532 /out/tmp /tmp
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
USER 65532:65532
ENV RAFTLOCK_DATA_DIR=/data/raftlock
VOLUME /data
EXPOSE 7001 7101
ENTRYPOINT ["/raftlock"]
CMD ["serve"]
