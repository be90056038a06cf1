//go:build linux

// Command compare measures three Spex servers and three etcd members on this machine, in turns, and
// prints tables for docs/performance.md#throughput-and-latency and docs/contributing/benchmarks.md#throughput:
//
//	go run ./test/compare
//	go run ./test/compare --beside OLDER-SPEX --headline --duration 5s
//	go run ./test/compare --beside OLDER-SPEX --together --rows orders-batch --under-way 300000 --duration 10s
//	go run ./test/compare --beside OLDER-SPEX --etcd "" --rows orders-timed,orders-late --duration 10s
//	go run ./test/compare --etcd "" --rows jsonl --duration 5s
//	go run ./test/compare --etcd "" --rows http --turns 1 --duration 10s --profiles prof && go tool pprof prof/Spex.http.*
//
// One cluster runs at a time, so that the idle work of the others does not count. Each starts with empty
// directories, takes its loads, and is killed. The client is 'spex bench' for both systems.
// Ratios are taken within each turn. etcd gets a transaction for a batch, and concurrent calls for a stream.
//
// These bring no gain: profile-guided optimisation, batches of 500, an uncompressed Raft log, and loading the records of an entry into
// the processor's cache beforehand.
//
// Four rows have a fixed amount of work, which this build's Go client sends. They also count log entries and syncs, and
// BenchmarkBudgets limits their counts:
//
//	go run ./test/compare --rows paced-async,paced-sync --duration 20s
//	go run ./test/compare --etcd "" --rows paced-async,interleaved,whole-orders --duration 20s --nodes 12
//
// With --orders it measures single servers that hold many orders instead:
//
//	go run ./test/compare --orders 1000000,10000000 --turns 3 --beside OLDER-SPEX --keep /tmp/orders
//
// With --growth it measures idle shards, splits, and a cluster that grows to twelve servers:
//
//	go run ./test/compare --growth --turns 3 --beside OLDER-SPEX --keep /tmp/orders
//
// With --shop it measures 'spex ingest' on a database with several tables:
//
//	go run ./test/compare --shop 1000000
package main
