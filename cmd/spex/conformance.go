package main

import (
	"github.com/spexio/spex/client"
)

// conformanceMeanings continue the word in the heading of a response.
var conformanceMeanings = map[string]string{
	client.ConformanceForbidden: " by the specification",
	client.ConformanceNew:       ": first time seen; the specification allows it",
	client.ConformanceUnclear:   ": the model is not enough to tell whether it is allowed",
}
