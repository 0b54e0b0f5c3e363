//! A bound on the depth of sqlparser's tree, known before parsing: it builds a chain of operators in a loop, but drops it
//! recursively.

use sqlparser::{
    keywords::Keyword as K,
    tokenizer::{Token, TokenWithSpan},
};

/// What stands between a pair of brackets, or the whole text.
#[derive(Default)]
struct List {
    /// Set operators and the `<` of types, which nest across commas.
    spanning: usize,
    deepest_item: usize,
    /// The operators of the present item, and the deepest list in it.
    operators: usize,
    inner: usize,
}

impl List {
    fn end_item(&mut self) {
        self.deepest_item = self.deepest_item.max(self.operators + self.inner);
        (self.operators, self.inner) = (0, 0);
    }

    /// Returns to the list around this one.
    fn close(&mut self, outer: Self) {
        let inner = std::mem::replace(self, outer).depth();
        self.inner = self.inner.max(inner);
    }

    fn depth(mut self) -> usize {
        self.end_item();
        self.spanning + self.deepest_item
    }
}

/// The most tokens that can add a level on one path through the tree. The items of a list do not add up.
pub(super) fn depth_bound(tokens: &[TokenWithSpan]) -> usize {
    let (mut list, mut outer) = (List::default(), Vec::new());
    for token in tokens {
        match &token.token {
            Token::Whitespace(_) | Token::Number(..) | Token::SingleQuotedString(_) => {}
            Token::Comma => list.end_item(),
            Token::LParen | Token::LBracket | Token::LBrace => {
                list.operators += 1;
                outer.push(std::mem::take(&mut list));
            }
            Token::RParen | Token::RBracket | Token::RBrace => {
                outer.pop().into_iter().for_each(|outer| list.close(outer))
            }
            Token::Word(word) => match word.keyword {
                K::NoKeyword | K::WHEN | K::THEN | K::SELECT | K::ALL | K::AS => {}
                K::UNION | K::EXCEPT | K::INTERSECT | K::MINUS => list.spanning += 1,
                _ => list.operators += 1,
            },
            Token::Lt => list.spanning += 1,
            _ => list.operators += 1,
        }
    }

    outer.into_iter().rev().for_each(|outer| list.close(outer));
    list.depth()
}
