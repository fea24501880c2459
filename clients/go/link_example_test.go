package holdfast_test

import (
	"log"
	"net/url"
	"os"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

func ExampleLinkSigner() {
	links, err := holdfast.NewLinkSigner("http://127.0.0.1:8222", os.Getenv("HOLDFAST_LINK_SECRET"))
	if err != nil {
		log.Fatal(err)
	}
	query := url.Values{"topics": {"token"}}
	link, err := links.Sign("GET", []string{"TEXT", "ids", "greeting-1", "events"}, time.Hour, query)
	if err != nil {
		log.Fatal(err)
	}
	log.Print(link)
}
