//go:build !spexbroken

package failpoint

// BreaksEnabled reports whether this build can break promises. Callers check it before they call Is, so
// that the compiler removes the code that breaks a promise.
const BreaksEnabled = false

// IsBroken reports whether this process breaks the promise. In an ordinary build it never does.
func IsBroken(Break) bool { return false }
