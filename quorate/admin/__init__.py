"""Questions to a running cluster and changes to it (`client`), and the text that goes in and out (`text`)."""
