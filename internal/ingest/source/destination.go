package source

import "context"

// A Destination is the cluster and namespace that the steps go to. A source keeps its name with the place up to which it has confirmed
// records, since a cluster can lose them.
type Destination interface {
	// String returns the name.
	String() string
	// Since says what has become of the records that were confirmed under an earlier name. That is "" if the source has kept none.
	Since(earlier string) Standing
}

// Standing is what a Destination has of the records that a source has confirmed.
type Standing uint8

const (
	// Same has them all.
	Same Standing = iota
	// Elsewhere is another namespace, which was never meant to have them.
	Elsewhere
	// Behind may lack some, as after a restore. The source reads again all that it can, and reports a gap if that may be too little.
	Behind
	// Again is to get all that the source has, once more.
	Again
)

// A Witness is a Sink that asks Spex for a source which has kept no Destination. Its methods are like those of Inventory.
type Witness interface {
	// Behind reports whether Spex was restored or recovered, and has had no record of this mapping since.
	Behind(ctx context.Context) (bool, error)
	// CannotGoBack counts a gap if Spex is Behind, unless this is the first run of the mapping. ranBefore is set if the source knows that it is not.
	CannotGoBack(ctx context.Context, ranBefore bool) error
}
