// Package parse reads values as people type them into flags, variables and files. All settings
// of one kind use the same function, so they follow the same rules.
//
//	parse.List(`"a:1, b:2,"`) // a:1 and b:2
//	parse.Duration("1d12h")   // 36 hours
package parse
