//go:build !spexbroken

package broken

// Enabled reports whether this build can break promises. Callers check it before they call Is, so
// that the compiler removes the code that breaks a promise.
const Enabled = false

// Is reports whether this process breaks the promise. In an ordinary build it never does.
func Is(Break) bool { return false }
