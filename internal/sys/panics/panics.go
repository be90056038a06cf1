// Package panics keeps a panic on the way of a request from ending the process.
//
// Each entrance of a request defers Recover, logs the panic, and fails the call. A goroutine that works for a request runs in
// a Group, which hands its panic to the goroutine that waits. So the panic arrives at the entrance, with the stack of its
// origin. If a loop of the node waits instead of a request, nothing recovers the panic, and the process ends.
package panics

import (
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
)

// Message is the message of every line in the log about a recovered panic. Tests and drills fail when they find it.
const Message = "recovered from a panic: this is a bug in Spex, and the node continues to run"

// Panic is a recovered panic.
type Panic struct {
	// Value is the argument of panic.
	Value any
	// Stack is the stack of the goroutine that panicked first.
	Stack []byte
}

// Error returns the value and the stack, which the runtime prints if the panic ends the process after all.
// Callers of the API must not get this text: it may have data of other callers.
func (p *Panic) Error() string { return fmt.Sprintf("%v\n\n%s", p.Value, p.Stack) }

// Log writes the panic to the log. attrs say which call has failed. If the logger panics too, Log writes to the standard error.
func (p *Panic) Log(log *slog.Logger, attrs ...any) {
	defer Recover(func(*Panic) { fmt.Fprintf(os.Stderr, "%s: %v\n", Message, p) })
	log.Error(Message, append(attrs, "panic", p.Value, "stack", string(p.Stack))...)
}

// Recover stops a panic and passes it to handle. It works only as the deferred call itself: defer panics.Recover(handle).
func Recover(handle func(*Panic)) {
	switch value := recover().(type) {
	case nil:
	case *Panic:
		handle(value)
	default:
		handle(&Panic{Value: value, Stack: debug.Stack()})
	}
}

// Catch calls f and returns its panic, or nil if f returned.
func Catch(f func()) (caught *Panic) {
	defer Recover(func(p *Panic) { caught = p })
	f()
	return nil
}

// EndProcess ends the process with a panic that no caller can recover. It is for faults after which the state of the node may be
// half changed. It does not return.
func EndProcess(reason error) {
	go panic(reason)
	select {}
}

// Group is a sync.WaitGroup whose Wait continues the first panic of its functions. The zero value is ready to use, and safe for
// concurrent use.
type Group struct {
	running sync.WaitGroup
	first   atomic.Pointer[Panic]
}

// Go calls f on a new goroutine.
func (g *Group) Go(f func()) {
	g.running.Go(func() { g.Do(f) })
}

// GoOn is Go for a goroutine that start provides, for example from a pool.
func (g *Group) GoOn(start func(func()), f func()) {
	g.running.Add(1)
	start(func() {
		defer g.running.Done()
		g.Do(f)
	})
}

// Do calls f on the goroutine of the caller, and keeps its panic for Wait.
func (g *Group) Do(f func()) {
	defer Recover(func(p *Panic) { g.first.CompareAndSwap(nil, p) })
	f()
}

// Wait waits for all functions. Then it panics if a function has panicked since the last Wait.
func (g *Group) Wait() {
	g.running.Wait()
	if p := g.first.Swap(nil); p != nil {
		panic(p)
	}
}
