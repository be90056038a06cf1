package ledger

// Doubt counts the instances of one version and state that are unchecked at present for the same reasons, or that have the same fault which
// the ledger's entries may lack. It is not stored in the ledger: a shard computes it from its index of instances.
type Doubt struct {
	Spec      string
	Version   uint64
	State     string
	Instances uint64
	// Unchecked names the rules that are unchecked. OrderUnknown is set if the order of the steps is unknown, and ImpossibleTime if a step
	// has an event time that cannot be true.
	Unchecked                    []string
	OrderUnknown, ImpossibleTime bool
	// Unreported names the rules whose missed deadline has no ledger entry, since an earlier release of Spex migrated the instances.
	Unreported []string
	// TimedOut is set if the instances have stayed in their state for too long, and TimeoutUnreported if the ledger certainly lacks that
	// timeout.
	TimedOut, TimeoutUnreported bool
	// Excused is set if a missing step could explain a finding, and Restored if the instances were under way in a restored backup.
	Excused, Restored bool
	// Adoption is set if the steps before their adoption have left a rule open, and Unseen if other steps that Spex lacks have.
	Adoption, Unseen bool
	// RestoreTime is when the last restore ended, in Unix nanoseconds. Recovered is set if it was a recovery of the shard.
	RestoreTime int64
	Recovered   bool
}
