// Package view shows locks as tables and as JSON. It quotes text that could steer a terminal.
package view
