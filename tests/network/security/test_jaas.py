"""Login entries in JAAS format."""

import pytest

from quorate.network.security.jaas import PLAIN, SCRAM, has_section, parse_login_entry


def test_parse_login_reads_module_and_options() -> None:
    entry = parse_login_entry(
        f'  {PLAIN} required\n  username="alice"\n  password="a;b=c" user_bob=\'x y\' user_eve=z ; '
    )

    assert entry.module == PLAIN
    assert (entry.username, entry.password, entry.by_token) == ("alice", "a;b=c", False)
    assert entry.users == {"bob": "x y", "eve": "z"}


def test_parse_login_unescapes_quotes_and_backslashes() -> None:
    assert parse_login_entry(rf'{PLAIN} required password="a\"b\\c";').password == 'a"b\\c'


def test_parse_login_reads_javas_escapes() -> None:
    assert parse_login_entry(rf'{PLAIN} required password="a\tb\101\q";').password == "a\tbAq"


def test_user_in_a_comment_is_no_user() -> None:
    entry = parse_login_entry(
        f'{PLAIN} required /*user_a="a" user_b=b*/ user_c="//" // user_d="d"\n; // done'
    )

    assert entry.users == {"c": "//"}


def test_tokenauth_option_marks_a_token_login() -> None:
    assert parse_login_entry(f'{SCRAM} required username="id" password="hmac" tokenauth="true";').by_token


def test_repr_of_a_login_entry_hides_passwords() -> None:
    assert "hush" not in repr(parse_login_entry(f'{PLAIN} required password="hush";'))


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("", "A login entry has the form"),
        (f'{PLAIN} required username="a"', "semicolon"),
        (f'{PLAIN} required username="a;', "not closed"),
        (f"{PLAIN} needed;", "required, requisite"),
        ("com.example.Other required;", "com.example.Other is not supported"),
        (f'{PLAIN} required username "a";', "the form name="),
        (f'{PLAIN} required a="1" a="2";', "given twice"),
        (f'{PLAIN} required a="1"; {SCRAM} required;', "more than one"),
    ],
)
def test_parse_login_rejects_malformed_entries_without_quoting_them(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why) as refusal:
        parse_login_entry(text)
    assert 'username="a' not in str(refusal.value)


def test_a_text_with_too_many_tokens_is_rejected() -> None:
    with pytest.raises(ValueError, match="more than 200,000 words"):
        has_section(";" * 200_001, "Server")
