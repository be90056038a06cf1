//go:build !linux || !cgo

package memwatch

func limitArenas(int) {}

func trimArenas() {}
