package main

import (
	"strings"
	"testing"
)

// A record that ingest skips has changed the stock all the same.
func TestASkippedRecordAccusesNoLaterStep(t *testing.T) {
	s := presentSession(t)
	s.write("stock.yaml", stockSpec)
	s.says("spec apply stock.yaml", 0)
	s.write("m.yaml", `name: store
source: {jsonl: {file: "-"}}
steps:
  - {spec: stock, id: e.id, action: e.did, begins: 'e.did == "count"', data: {item: e.item, quantity: e.quantity, left: e.left}}
`)
	s.sh.stdin = strings.ReplaceAll(`{"id": "skips", "did": "count", "item": "a", "left": 9}
{"id": "skips", "item": "a", "quantity": 1, "left": 8}
{"id": "skips", "did": "pick", "item": "a", "quantity": 1, "left": 7}
{"id": "hides", "did": "count", "item": "a", "left": 0}
{"id": "hides", "did": "shelve", "item": "LONG", "left": 5}
{"id": "hides", "did": "audit"}
{"id": "wrong", "item": "a", "left": 9}
{"id": "wrong", "did": "count", "item": "a", "left": 9}
{"id": "wrong", "did": "pick", "item": "a", "quantity": 1, "left": 7}
`, "LONG", strings.Repeat("x", 2000))
	s.says("ingest m.yaml", 1, "3 bad")
	s.says("instance get skips", 0, "lacks a step", `Rule "picked" was not checked`, `possible deviation: rule "picked"`, "!forbidden")
	s.says("instance get hides", 0, `Rule "empty" was not checked`)
	s.says("instance get wrong", 0, `breaks rule "picked"`, "lacks a step")
}
