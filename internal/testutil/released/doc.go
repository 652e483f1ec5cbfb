// Package released reads the samples of stored and sent formats that make compat-record has
// written with the code of each release. They are in testdata/COMMIT of the package under test.
package released
