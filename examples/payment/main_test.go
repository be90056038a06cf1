package main

import (
	"os"
	"testing"

	"github.com/spexio/spex/spextest"
)

func TestMain(m *testing.M) {
	os.Exit(spextest.Run(m, spextest.Specs("payment.yaml")))
}

func TestCharge(t *testing.T) {
	s := service{spextest.Manager()}
	if err := s.charge(t.Context(), spextest.ID(t, "payment")); err != nil {
		t.Fatal(err)
	}
}
