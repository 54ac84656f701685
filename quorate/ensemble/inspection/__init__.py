"""What a member tells operators and probes about itself: the four letter words, and the AdminServer.

`status` has the values. `four_letter_words` and `listings` write them as text for the client port, and
`admin_commands` as JSON for `admin_server`.
"""
