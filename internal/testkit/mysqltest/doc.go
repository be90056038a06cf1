// Package mysqltest runs throwaway MySQL and MariaDB servers on Linux, for tests and benchmarks.
//
// It finds mysqld or mariadbd in the path, follows links, and takes the other programs from the same installation.
package mysqltest
