"""Responses of brokers and controllers that depend on the image only.

One function per API, `answer_…`, from an image and a request to a response. The view depends on the client's node:
`AtBroker`, `AtController`.
"""
