//go:build unix

// A job queue on Redis, and a drill that kills its workers and fails Redis over. The kills do no harm. Each failover loses some
// jobs and doubles others, so the drill does not pass. It needs spex and redis-server in the PATH.
//
//	go run ./examples/queue                  # further arguments, such as --count 3, are for spex drill
//	go run ./examples/queue --no-failover    # only kills workers, and passes
//
// To drill your own queue, copy from service.go and job.yaml. QUEUE_LOG names a file that keeps the output of all processes.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"log"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/spexio/spex/client"
)

func main() {
	ctx, args := context.Background(), os.Args[1:]
	var err error
	switch strings.Join(args, " ") { // runDrill starts this program again for each role
	case "producer":
		err = serve(ctx, 200*time.Millisecond, func(s service) error { return s.produce(ctx, "job-"+rand.Text()[:8]) })
	case "worker":
		err = serve(ctx, 20*time.Millisecond, func(s service) error { return s.work(ctx) })
	case "demote":
		err = demote(ctx)
	case "promote":
		err = promote(ctx)
	default:
		err = runDrill(ctx, args)
	}
	if drill, ok := errors.AsType[*exec.ExitError](err); ok {
		os.Exit(drill.ExitCode())
	}
	if err != nil {
		log.Fatal(err)
	}
}

// serve repeats a function of the service until the process is ended.
func serve(ctx context.Context, pause time.Duration, once func(service) error) error {
	spex, err := client.Dial(ctx, client.Options{Addresses: []string{os.Getenv("SPEX_ADDR")}})
	if err != nil {
		return err
	}
	s := service{redisQueue{connect(primaryFile)}, spex}
	for ; ; time.Sleep(pause) {
		if err := once(s); err != nil {
			log.Print(err)
			time.Sleep(200 * time.Millisecond)
		}
	}
}
