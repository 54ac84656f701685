"""The read requests that brokers and controllers serve.

Each API has a function `…_response` that builds the response from an image and a request. The endpoints in a response
depend on the node that the client is connected to (`viewpoint`). `image_reads` picks the function, and `read_scheduler`
runs it on the event loop or in a thread.
"""
