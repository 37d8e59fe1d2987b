export default function Moved() {
  return <p>moved</p>;
}
