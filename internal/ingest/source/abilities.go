package source

// Abilities is what a source can do. Its configuration says so, and no other code asks which source it is.
type Abilities struct {
	// Ends is set if the input has an end.
	Ends bool
	// OfRows is set if the records are changes of rows in the order of their commits, which counts whatever their times.
	OfRows bool
	// SeveralStreams is set if the records may lie in several topics, partitions or files, which have no order among each other.
	SeveralStreams bool
	// ReadsAllRows is set if the source begins with the existing rows, so that an update is never the first news of a row.
	ReadsAllRows bool
	// Joins is set if the source has transactions and snapshots, and serves a Joiner. Otherwise WhyNoJoins has its name, a colon and the reason.
	Joins      bool
	WhyNoJoins string
	// ListsTables is set if all records are of Tables, whose names may have schemas.
	ListsTables bool
	Tables      []string
	// ReadsAgain is set if the source still has records that it has confirmed. Otherwise InsteadOfAgain says what a person can do.
	ReadsAgain     bool
	InsteadOfAgain string
	// KeepsStart is set if an input that is read again has all its records. Otherwise it has them only if it begins at offset 0.
	KeepsStart bool
	// HasHalfRecords is set if the input may end in half a record for any time, so that growth without progress is no stall.
	HasHalfRecords bool
	// HasSteps is set if the records are Ready, and may be of any specification.
	HasSteps bool
	// Nameless is set if the places of records do not tell one input from another.
	Nameless bool
}
