// Package instance has the commands that record and read the steps of instances: spex instance, and spex refused for
// steps that a program could not deliver.
package instance
