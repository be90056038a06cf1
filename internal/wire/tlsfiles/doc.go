// Package tlsfiles protects connections with certificates, keys and authorities from PEM files. It
// reads the files again while the program runs, and keeps the former ones while new ones do not fit
// together. Its errors name the address, the file, the names of the certificate, and its end.
package tlsfiles
