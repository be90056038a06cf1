//go:build unix

package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

// These files of the current directory have the addresses of the two Redis servers. They stand for the host names of a managed database.
const primaryFile, replicaFile = "primary", "replica"

// lag is how far the replica is behind when the primary fails.
const lag = time.Second

// connect returns a client that reads the address from a file for each connection. It connects again after the error READONLY.
// It repeats no command, since an enqueue that is sent twice can double a job.
func connect(file string) *redis.Client {
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		address, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		return new(net.Dialer).DialContext(ctx, network, string(address))
	}
	return redis.NewClient(&redis.Options{Dialer: dial, MaxRetries: -1})
}

// demote begins a failover. The replica falls behind. Then the primary takes no more writes, and drops those that the replica lacks.
func demote(ctx context.Context) error {
	primary, replica := connect(primaryFile), connect(replicaFile)
	defer primary.Close()
	defer replica.Close()
	config, err := replica.ConfigGet(ctx, "port").Result()
	if err != nil {
		return err
	}
	if err := replica.Do(ctx, "REPLICAOF", "NO", "ONE").Err(); err != nil {
		return err
	}
	time.Sleep(lag)
	return primary.Do(ctx, "REPLICAOF", "127.0.0.1", config["port"]).Err()
}

// promote ends a failover: the two servers swap their names.
func promote(ctx context.Context) error {
	fmt.Println("promoted")
	for _, move := range [][2]string{{primaryFile, "former"}, {replicaFile, primaryFile}, {"former", replicaFile}} {
		if err := os.Rename(move[0], move[1]); err != nil {
			return err
		}
	}
	return awaitReplica(ctx)
}

// awaitReplica waits until the replica has the data of the primary.
func awaitReplica(ctx context.Context) error {
	replica := connect(replicaFile)
	defer replica.Close()
	return await(ctx, "the replica of Redis", func() bool {
		return replica.InfoMap(ctx, "replication").Item("Replication", "master_link_status") == "up"
	})
}
