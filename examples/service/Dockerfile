# Build it in the root of the repository:
#   docker build -f examples/service/Dockerfile -t billing .
FROM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -o /out/ ./examples/service ./cmd/raftlock

# The image also has the command raftlock, for kubectl exec.
FROM scratch
COPY --from=build /out/ /
USER 65532:65532
ENTRYPOINT ["/service"]
