"""One drawn history of requests at Quorate's controller and at Apache Kafka's: responses and state must agree."""
