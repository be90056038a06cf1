package httpapi

import (
	"net/http"
	"slices"
	"testing"
)

func TestBaggageSurvivesItsNeighbours(t *testing.T) {
	md := callerOf(t.Context(), &http.Request{Header: http.Header{"Baggage": {"city=Köln,\tspex=x", "b=\xff"}}})
	if got, want := md.Get("baggage"), []string{"city=K%C3%B6ln, spex=x", "b=%FF"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
