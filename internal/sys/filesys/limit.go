package filesys

import "fmt"

const (
	// A replica keeps four files open: its votes, and the lock, manifest and directory of its instances. The other two are
	// its part of the tables. baseFiles is for the logs, the catalog, and a few connections.
	baseFiles, replicaFiles = 128, 6
	// maxStateTables and maxLogTables bound the open tables under a high limit.
	maxStateTables, maxLogTables = 2048, 1000
	// readerFiles is the part of the limit that the readers of a store need. Each holds a table of each level open.
	readerFiles = 64

	raiseLimit = "raise the limit of open files: `ulimit -n 65536` in the shell that starts the process, `LimitNOFILE=65536` in a systemd unit, " +
		"or `--ulimit nofile=65536` for a container"
)

// Limit is how many files a process may have open. Connections count as files.
type Limit int

// Check returns an error if the limit is too low for so many replicas of shards.
func (l Limit) Check(replicas int) error {
	need := baseFiles + replicaFiles*replicas
	if int(l) >= need {
		return nil
	}
	shards := fmt.Sprintf("%d shards need", replicas)
	if replicas == 1 {
		shards = "1 shard needs"
	}
	return fmt.Errorf("the process may open %d files, but its %s at least %d: %s", l, shards, need, raiseLimit)
}

// StateTables returns how many tables the stores of instances may keep open together.
func (l Limit) StateTables() int { return min(max(int(l)/8, 16), maxStateTables) }

// LogTables returns how many tables the store of the logs may keep open.
func (l Limit) LogTables() int { return min(max(int(l)/16, 16), maxLogTables) }

// AllowsReaders reports whether so many stores may all read at once, and keep their readers for the next time.
func (l Limit) AllowsReaders(stores int) bool { return int(l)/readerFiles >= stores }

// Readers returns how many stores may read at once otherwise.
func (l Limit) Readers() int { return max(int(l)/readerFiles/4, 2) }
