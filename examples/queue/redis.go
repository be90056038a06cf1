//go:build unix

package main

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// jobsKey names a sorted set of jobs. The score of a job is the time at which it is due, in milliseconds.
	jobsKey = "jobs"
	// delay is how long a new job waits in the queue. It stands for a backlog.
	delay = 2 * time.Second
	// lease is how long a worker has a job to itself.
	lease = 3 * time.Second
)

// takeScript returns a job that is due at the time ARGV[1], and makes it due again at the time ARGV[2].
var takeScript = redis.NewScript(`
	local job = redis.call("ZRANGEBYSCORE", KEYS[1], 0, ARGV[1], "LIMIT", 0, 1)[1]
	if not job then return "" end
	redis.call("ZADD", KEYS[1], ARGV[2], job)
	return job`)

// redisQueue is a queue in Redis.
type redisQueue struct{ redis *redis.Client }

func (q redisQueue) add(ctx context.Context, job string) error {
	return q.redis.ZAdd(ctx, jobsKey, redis.Z{Member: job, Score: float64(time.Now().Add(delay).UnixMilli())}).Err()
}

func (q redisQueue) take(ctx context.Context) (string, error) {
	now := time.Now()
	return takeScript.Run(ctx, q.redis, []string{jobsKey}, now.UnixMilli(), now.Add(lease).UnixMilli()).Text()
}

func (q redisQueue) ack(ctx context.Context, job string) (bool, error) {
	removed, err := q.redis.ZRem(ctx, jobsKey, job).Result()
	return removed == 1, err
}
