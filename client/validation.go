package client

import "fmt"

// ValidationError describes an invalid field of a request or configuration. Calls return it inside
// a [*ClientError] that also wraps [ErrInvalidArgument] or [ErrInvalidTTL]. Use errors.As to
// extract it.
type ValidationError struct {
	// Field is the name of the field.
	Field string

	// Value is the invalid value. Error does not include it.
	Value any

	// Message describes the requirement that the value violates.
	Message string
}

// NewValidationError returns a [ValidationError] with the given fields.
func NewValidationError(field string, value any, message string) *ValidationError {
	return &ValidationError{Field: field, Value: value, Message: message}
}

// Error names the field and says what is wrong with it.
func (e *ValidationError) Error() string {
	return fmt.Sprintf("validation error for field '%s': %s", e.Field, e.Message)
}
