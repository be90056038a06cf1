package ledger

// Doubt counts instances of which the same is unchecked now, or is missing from the entries. A shard reads it from its index.
type Doubt struct {
	Spec      string
	Version   uint64
	State     string
	Instances uint64
	// Unknown is set for running instances that have not changed since an earlier release stored them. Any rule may be unchecked.
	Unknown bool
	// Unchecked names rules.
	Unchecked                    []string
	OrderUnknown, ImpossibleTime bool
	// Unreported names the rules whose missed deadline has no entry, since an earlier release migrated the instances.
	Unreported []string
	// TimedOut is set if the instances have stayed in their state for too long, TimeoutUnreported if that certainly has no entry.
	TimedOut, TimeoutUnreported bool
	// Excused is set if a missing step could explain a finding, and Restored if the instances were under way in a restored backup.
	Excused, Restored bool
	// RestoreTime is when the last restore ended, in Unix nanoseconds. Recovered is set if it was a recovery of the shard.
	RestoreTime int64
	Recovered   bool
}
