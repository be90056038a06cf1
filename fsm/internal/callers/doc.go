// Package callers has what the catalog knows of its callers: the holders of tokens and certificates, and the
// records of who changed what.
package callers
