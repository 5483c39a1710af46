package schema

import (
	"errors"
	"fmt"
)

// Code is an error code of the registry's API. Its first three digits are the HTTP status.
type Code int

// The codes are those that clients of Confluent's registry know.
const (
	SubjectNotFound       Code = 40401
	VersionNotFound       Code = 40402
	SchemaNotFound        Code = 40403
	SubjectSoftDeleted    Code = 40404
	SubjectNotSoftDeleted Code = 40405
	VersionSoftDeleted    Code = 40406
	VersionNotSoftDeleted Code = 40407
	LevelNotSet           Code = 40408
	ModeNotSet            Code = 40409
	Incompatible          Code = 409
	InvalidSchema         Code = 42201
	InvalidVersion        Code = 42202
	InvalidLevel          Code = 42203
	InvalidMode           Code = 42204
	NotPermitted          Code = 42205
	StillReferenced       Code = 42206
	InvalidSubject        Code = 42208
	TooLarge              Code = 42209
	StoreFailed           Code = 50001
)

// Status is the code's HTTP status.
func (c Code) Status() int {
	if c > 999 {
		return int(c) / 100
	}
	return int(c)
}

// Error is a refusal, as the API sends it.
type Error struct {
	Code    Code   `json:"error_code"`
	Message string `json:"message"`
}

// Error implements error.
func (e *Error) Error() string { return e.Message }

// Errorf makes an Error.
func Errorf(code Code, format string, args ...any) error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// CodeOf returns an Error's code, and 0 for any other error.
func CodeOf(err error) Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return 0
}
