package main

import (
	"testing"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

func TestSignUp(t *testing.T) {
	c := holdfast.NewTestClient()
	check(signUp(t.Context(), c.Client, "ada"))
	if jobs := Send.Enqueued(c); len(jobs) != 2 || jobs[0].Args.To != "ada" || jobs[1].State != "delayed" {
		t.Errorf("got %d jobs, want Ada's two emails", len(jobs))
	}
}

func TestAlbum(t *testing.T) {
	c := holdfast.NewTestClient()
	job, err := startAlbum(t.Context(), c.Client, "Lisbon")
	check(err)
	check(c.Drain(t.Context(), Resize.Handle(resize), Album.Handle(album)))
	if got, err := job.Result(t.Context()); got != "Lisbon[320.jpg 1280.jpg]" {
		t.Error(got, err)
	}
}
