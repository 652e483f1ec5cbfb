// Tusd is an upload server that runs as any number of replicas, with an S3 server and nothing else.
// docs/guides/without-sql.md shows how to run it.
package main

import (
	"cmp"
	"context"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/raftlock/raftlock/arbiter/s3arbiter"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/mutex/tusdlock"
	"github.com/tus/tusd/v2/pkg/handler"
	"github.com/tus/tusd/v2/pkg/s3store"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	awsConfig, err := config.LoadDefaultConfig(ctx)
	if err != nil {
		log.Fatal(err)
	}
	s3Client := s3.NewFromConfig(awsConfig, func(o *s3.Options) {
		o.UsePathStyle = o.BaseEndpoint != nil // for MinIO and SeaweedFS
	})
	store := s3store.New(os.Getenv("BUCKET"), s3Client)
	store.ObjectPrefix = "files/" // tusd's clients can delete your objects under this prefix

	cfg := embed.Config{Arbiter: s3arbiter.New(s3Client, os.Getenv("ARBITER_BUCKET"), "raftlock/tusd")} // never the bucket of the uploads
	err = embed.Run(ctx, cfg, func(ctx context.Context, member *embed.Member) error {
		composer := handler.NewStoreComposer()
		store.UseIn(composer)
		composer.UseLocker(tusdlock.New(member.Client(), "upload/"))
		uploads, err := handler.NewHandler(handler.Config{BasePath: "/files/", StoreComposer: composer})
		if err != nil {
			return err
		}
		mux := http.NewServeMux()
		mux.Handle("/files/", tusdlock.Resumable(http.StripPrefix("/files/", uploads)))
		mux.Handle("/readyz", member.ServingHandler())
		return serve(ctx, mux)
	})
	if err != nil {
		log.Fatal(err)
	}
}

// serve interrupts open uploads when ctx ends, and waits until they are saved and unlocked.
func serve(ctx context.Context, mux http.Handler) error {
	requests, interrupt := context.WithCancelCause(context.Background())
	defer interrupt(nil)
	server := &http.Server{
		Addr: cmp.Or(os.Getenv("LISTEN"), ":8080"), Handler: mux, ReadHeaderTimeout: time.Minute,
		BaseContext: func(net.Listener) context.Context { return requests },
	}
	server.RegisterOnShutdown(func() { interrupt(handler.ErrServerShutdown) }) // clients then resume elsewhere
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	saving, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	return server.Shutdown(saving)
}
