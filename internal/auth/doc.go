// Package auth has the form of tokens, and the roles and grants of callers. It is pure: package internal/auth/guard
// finds out who calls, and knows the role that each call wants.
package auth
