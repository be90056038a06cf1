// Package guard finds out who calls, and holds callers to their rights for as long as their calls last.
package guard
