//! Bounds the depth of sqlparser's tree before parsing. sqlparser builds a chain of operators in a loop, but drops it
//! recursively.

use sqlparser::{
    keywords::Keyword as K,
    tokenizer::{Token, TokenWithSpan},
};

/// The tokens between a pair of brackets, or those of the whole text.
#[derive(Default)]
struct List {
    /// Set operators and the `<` of types, which nest across commas.
    spanning: usize,
    deepest_item: usize,
    /// The number of operators in the current item, and the depth of its deepest nested list.
    operators: usize,
    inner: usize,
}

impl List {
    fn end_item(&mut self) {
        self.deepest_item = self.deepest_item.max(self.operators + self.inner);
        (self.operators, self.inner) = (0, 0);
    }

    /// Ends this list and continues with the enclosing one.
    fn close(&mut self, outer: Self) {
        let inner = std::mem::replace(self, outer).depth();
        self.inner = self.inner.max(inner);
    }

    fn depth(mut self) -> usize {
        self.end_item();
        self.spanning + self.deepest_item
    }
}

/// Returns the maximum number of tokens that can add a level on one path through the tree. The items of a list are
/// siblings, so their counts are not summed.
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
