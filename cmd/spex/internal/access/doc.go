// Package access has the commands about callers: certificates, tokens, and who changed what.
package access
